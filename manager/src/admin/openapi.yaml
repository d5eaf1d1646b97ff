# The source of docs/reference/endpoints.md. `.ci/e2e interface` checks it against the routes and their responses.
openapi: 3.1.0
info:
  title: Flotilla manager
  version: '1'
  description: |-
    Any manager serves these endpoints on its `--manager-http` address. Errors and the results of changes are plain
    text. The status is 409 if a change is refused, and 503 if the managers cannot reach a decision now. Later releases
    may add keys to a response.

    The admin token permits everything. Send it as `Authorization: Bearer TOKEN`; it is in the manager's `--token-file`,
    by default `admin-token` in its data directory. Users authenticate over TLS, with a certificate or a password
    (Basic). A request without valid credentials gets 401, and a user without authorization gets 403.

    | caller | while access control is off | while it is on |
    |---|---|---|
    | user | as a reader | the token, a node's certificate, or any user who has logged in |
    | reader | anyone whom no ACL denies `describe` on the cluster. If the node's settings require a login, any such user | the token, a node's certificate, or `describe` on the cluster |
    | operator | the token | the token, or `alter` on the cluster |
    | superuser | the token | the token, or a superuser |
servers: [{url: /}]
security: [{}, {password: []}, {token: []}, {certificate: []}]
paths:
  /:
    get:
      operationId: getIndex
      summary: Serves the console to a browser, and a list of endpoints to other clients
      x-access: user
      responses:
        '200': {description: OK, content: {text/html: {}, text/plain: {}}}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
  /cluster:
    get:
      operationId: getCluster
      summary: Returns all nodes, topics and partitions as this manager knows them
      x-access: reader
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [cluster, manager, problem, leader, term, commit, applied, feature_level, managers, brokers,
                  topics, restore]
                properties:
                  cluster: {type: [string, 'null'], description: The cluster's id. Null until the cluster is formed}
                  manager: {type: integer, description: The manager that responds}
                  problem: {type: [string, 'null'], description: The reason that `/healthz` gives}
                  leader: {type: [integer, 'null'], description: The leading manager}
                  term: {type: integer}
                  commit: {type: integer}
                  applied: {type: integer, description: The last log entry that `brokers` and `topics` reflect}
                  feature_level: {type: integer}
                  managers:
                    type: array
                    items:
                      type: object
                      required: [id, address, connected, feature_level]
                      properties:
                        id: {type: integer}
                        address: {type: string}
                        connected: {type: boolean}
                        feature_level: {type: [integer, 'null']}
                  brokers:
                    type: array
                    items:
                      type: object
                      required: [id, disk, kafka, peer, rack, state, feature_level, live]
                      properties:
                        id: {type: integer}
                        disk: {type: string}
                        kafka: {type: string}
                        peer: {type: string}
                        rack: {type: [string, 'null']}
                        state: {type: string, enum: [in-service, draining]}
                        feature_level: {type: integer}
                        live: {type: boolean}
                  topics:
                    type: array
                    items:
                      type: object
                      required: [name, id, settings, partitions]
                      properties:
                        name: {type: string}
                        id: {type: string}
                        settings:
                          type: object
                          additionalProperties: {type: string}
                          description: The configs that were set
                        partitions:
                          type: array
                          items:
                            type: object
                            required: [partition, group, replicas, leader, term]
                            properties:
                              partition: {type: integer}
                              group: {type: string}
                              replicas: {type: array, items: {type: integer}}
                              leader: {type: [integer, 'null']}
                              term: {type: [integer, 'null']}
                  restore:
                    type: [object, 'null']
                    required: [away, after_seconds, moving, next, advice]
                    properties:
                      away:
                        type: object
                        additionalProperties: {type: integer}
                        description: For how many seconds each unreachable broker has been disconnected
                      after_seconds:
                        type: integer
                        description: After how many seconds the replicas of an unreachable broker are reassigned
                      moving: {type: [integer, 'null']}
                      next:
                        type: array
                        items:
                          type: object
                          required: [group, from, to]
                          properties:
                            group: {type: string}
                            from: {type: integer}
                            to: {type: integer}
                      advice: {type: array, items: {type: string}}
                    description: >-
                      What the leading manager does about lost and draining brokers. Null if no leader is known
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
  /v1/status:
    get:
      operationId: getStatus
      summary: Lists the cluster's problems, and which brokers can be stopped safely (`flotilla cluster status`)
      x-access: reader; problems and notices name only the groups and topics that a user may `describe`
      parameters:
        - name: settled
          in: query
          schema: {type: boolean, default: false}
          description: >-
            Waits up to 2 seconds if a partition has no leader or is under-replicated although all its brokers are
            connected
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [problems, notices, manager, leader, managers_up, managers_down, brokers, partition_count,
                  moving, partitions]
                properties:
                  problems:
                    type: array
                    items: {type: string}
                    description: Sorted by severity, worst first. Empty if the cluster is healthy
                  problem_details:
                    type: array
                    description: The same problems as values. A later version may add kinds
                    items:
                      type: object
                      required: [kind, broker, text]
                      properties:
                        kind: {type: string, description: 'For example broker-down, disk-full or damaged-records'}
                        broker: {type: [integer, 'null']}
                        text: {type: string}
                  notices:
                    type: array
                    items: {type: string}
                    description: Conditions that need attention although no work has stopped
                  backup:
                    type: [object, 'null']
                    description: Null without a bucket. Its values are null while the recovery point is not known
                    required: [recovery_point_ms, age_seconds]
                    properties:
                      recovery_point_ms: {type: [integer, 'null'], description: Milliseconds since 1970}
                      age_seconds: {type: [integer, 'null']}
                      timeline:
                        type: string
                        description: 'The timeline that the brokers write to: `first`, or 16 hexadecimal digits'
                      other_bytes: {type: [integer, 'null'], description: The size of the other timelines and clusters in the bucket}
                  manager: {type: integer, description: The manager that responds}
                  leader: {type: [integer, 'null']}
                  managers_up: {type: array, items: {type: integer}}
                  managers_down: {type: array, items: {type: integer}}
                  brokers: {type: array, items: {$ref: '#/components/schemas/Broker'}}
                  partition_count: {type: integer}
                  moving:
                    type: [integer, 'null']
                    description: >-
                      The number of partitions that are being reassigned. Null if this manager is not the leader
                  move_progress: {$ref: '#/components/schemas/MoveProgress'}
                  partitions:
                    type: array
                    items: {$ref: '#/components/schemas/Partition'}
                    description: Up to 1000 partitions that have no leader or are under-replicated
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
  /v1/brokers:
    get:
      operationId: listBrokers
      summary: Lists the brokers with their addresses and load (`flotilla cluster brokers`)
      x-access: reader
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: array
                items:
                  allOf: [{$ref: '#/components/schemas/Broker'}]
                  required: [kafka, peer, rack, feature_level]
                  properties:
                    kafka: {type: string}
                    peer: {type: string}
                    rack: {type: [string, 'null']}
                    feature_level: {type: integer}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '503': {$ref: '#/components/responses/NotCurrent'}
  /v1/clients:
    get:
      operationId: listClients
      summary: Lists the ten busiest Kafka clients of each broker in the last minute (`flotilla cluster clients`)
      x-access: reader
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [clients]
                properties:
                  clients:
                    type: array
                    description: The busiest client comes first
                    items:
                      type: object
                      required: [broker, user, client_id, address, requests, bytes_in, bytes_out]
                      properties:
                        broker: {type: integer}
                        user: {type: [string, 'null'], description: Null if the client has not authenticated}
                        client_id: {type: string, description: The first 256 bytes of the id that the client sends}
                        address: {type: string, description: The IP address of the client}
                        requests: {type: integer}
                        bytes_in: {type: integer, description: The bytes of the requests}
                        bytes_out: {type: integer, description: The bytes of the responses}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
  /v1/topics:
    get:
      operationId: listTopics
      summary: Lists the topics, a page at a time
      x-access: reader
      parameters:
        - {$ref: '#/components/parameters/prefix'}
        - {$ref: '#/components/parameters/limit'}
        - {$ref: '#/components/parameters/after'}
        - {$ref: '#/components/parameters/contains'}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [count, topics, next]
                properties:
                  count: {type: integer, description: The total number of matches on all pages}
                  topics:
                    type: array
                    items:
                      type: object
                      required: [name, partitions, replicas, whole]
                      properties:
                        name: {type: string}
                        partitions: {type: integer}
                        replicas: {type: integer}
                        whole:
                          type: integer
                          description: The number of partitions with a leader and all replicas in sync
                  next: {type: [string, 'null'], description: Null on the last page}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '503': {$ref: '#/components/responses/NotCurrent'}
  /v1/partitions:
    get:
      operationId: listPartitions
      summary: Lists the partitions with leaders and in-sync replicas, a page at a time (`flotilla cluster partitions`)
      x-access: reader
      parameters:
        - {$ref: '#/components/parameters/prefix'}
        - {$ref: '#/components/parameters/limit'}
        - {$ref: '#/components/parameters/after'}
        - {$ref: '#/components/parameters/contains'}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [count, partitions, next]
                properties:
                  count: {type: integer, description: The total number of matches on all pages}
                  partitions: {type: array, items: {$ref: '#/components/schemas/Partition'}}
                  next: {type: [string, 'null'], description: Null on the last page}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '503': {$ref: '#/components/responses/NotCurrent'}
  /v1/topics/{topic}/partitions/{partition}:
    parameters: [{$ref: '#/components/parameters/topic'}, {$ref: '#/components/parameters/partition'}]
    get:
      operationId: describePartition
      summary: Asks each replica of a partition for its role and progress, and lists recent elections
      x-access: reader
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [topic, partition, group, term, leader, commit, replicas, elections]
                properties:
                  topic: {type: string}
                  partition: {type: integer}
                  group: {type: string}
                  term: {type: integer}
                  leader: {type: [integer, 'null']}
                  commit: {type: integer}
                  replicas:
                    type: array
                    items:
                      type: object
                      required: [broker, progress]
                      properties:
                        broker: {type: integer}
                        progress:
                          type: [object, 'null']
                          required: [role, term, last, commit, behind, votes]
                          properties:
                            role: {type: string}
                            term: {type: integer}
                            last: {type: integer}
                            commit: {type: integer}
                            behind:
                              type: integer
                              description: The number of committed entries that the replica is missing
                            votes: {type: boolean}
                          description: Null if the replica does not respond
                  elections:
                    type: array
                    items:
                      type: object
                      required: [time_us, term, leader]
                      properties:
                        time_us: {type: integer}
                        term: {type: integer}
                        leader: {type: integer}
                    description: Sorted by time, oldest first
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '503': {$ref: '#/components/responses/NotCurrent'}
  /v1/events:
    get:
      operationId: listEvents
      summary: >-
        Lists the events that this manager has observed. Waits up to 5 s if there are none (`flotilla cluster events`)
      x-access: reader; shows the groups and topics that a user may `describe`, and configs with `describe-configs`
      parameters:
        - name: after
          in: query
          schema: {type: integer, minimum: 0, default: 0}
          description: Only events after this `time_us`
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required: [time_us, kind, text]
                  properties:
                    time_us: {type: integer, description: "Microseconds since 1970, unique among this manager's events"}
                    kind: {type: string, enum: [start, away, back, leader, topic, replicas, broker, access]}
                    text: {type: string}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
  /v1/groups:
    get:
      operationId: listGroups
      summary: Relays a broker's `GET /groups`. 404 without `--broker-http`, and 502 if no broker responds
      x-access: reader; shows the groups and topics that a user may `describe`
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [groups, complete]
                properties:
                  groups:
                    type: array
                    items:
                      type: object
                      required: [group, state, members, lag, topics]
                      properties:
                        group: {type: string}
                        group_type: {type: string, enum: [classic, consumer, share]}
                        state: {type: string, description: 'As in Kafka: `Stable`, `Empty` and so on'}
                        members: {type: integer}
                        lag:
                          type: [integer, 'null']
                          description: >-
                            The number of records after the committed offsets. For a share group, the number of
                            unsettled records. Null if the leader of a partition does not respond
                        topics:
                          type: object
                          additionalProperties: {type: [integer, 'null']}
                          description: The lag in each topic in which the group has offsets
                        records:
                          type: [object, 'null']
                          additionalProperties: {type: integer}
                          description: The records of a share group by state, as in the broker's OpenAPI document
                        jobs:
                          type: object
                          additionalProperties: {type: [integer, boolean, 'null']}
                          description: The figures of a queue, as in the broker's OpenAPI document
                        awaiting_redrive:
                          type: [integer, 'null']
                          description: The dead letters that await a redrive. Null if unknown, or for a consumer group
                        redrive_position:
                          type: boolean
                          description: Whether the group only records the position of a redrive, and so has no lag
                  cause: {type: [string, 'null'], description: Why the list is incomplete}
                  complete: {type: boolean, description: False if some groups may be missing}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '502': {$ref: '#/components/responses/NoBroker'}
  /v1/rebalance:
    get:
      operationId: getRebalance
      summary: >-
        Lists the replicas and leaders that will move next, or explains why none will (`flotilla cluster rebalance
        --dry-run`)
      x-access: reader
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [replicas, leaders, copying, reasons]
                properties:
                  replicas: {type: array, items: {$ref: '#/components/schemas/Move'}}
                  leaders: {type: array, items: {$ref: '#/components/schemas/Move'}}
                  copying: {type: integer, description: The number of partitions that are being reassigned}
                  move_progress: {$ref: '#/components/schemas/MoveProgress'}
                  reasons:
                    type: array
                    items: {type: string}
                    description: Why nothing moves, or why some of the needed moves are not made
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '503': {$ref: '#/components/responses/NotCurrent'}
  /v1/brokers/{id}/demotion:
    parameters: [{$ref: '#/components/parameters/id'}]
    put:
      operationId: demoteBroker
      summary: Moves a broker's leaderships away, and delays its replacement (`flotilla cluster demote`)
      x-access: operator
      parameters:
        - name: seconds
          in: query
          schema: {type: integer, minimum: 1, maximum: 604800, default: 3600}
          description: How long the demotion lasts
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
    delete:
      operationId: endDemotion
      summary: Ends an operator's demotion (`flotilla cluster demote --undo`)
      x-access: operator
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /v1/brokers/{id}/draining:
    parameters: [{$ref: '#/components/parameters/id'}]
    put:
      operationId: drainBroker
      summary: Starts moving all replicas off a broker (`flotilla cluster drain`)
      x-access: operator
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
    get:
      operationId: getDraining
      summary: Returns the number of partitions that still need the broker, as text
      x-access: reader
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '503': {$ref: '#/components/responses/Unavailable'}
    delete:
      operationId: undrainBroker
      summary: Allows replicas on the broker again (`flotilla cluster drain --undo`)
      x-access: operator
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /v1/brokers/{id}:
    parameters: [{$ref: '#/components/parameters/id'}]
    delete:
      operationId: decommissionBroker
      summary: >-
        Removes a broker permanently: its disk can never rejoin. 409 while a partition needs the broker (`flotilla
        cluster decommission`)
      x-access: operator
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /v1/nodes/{id}/disk:
    parameters: [{$ref: '#/components/parameters/id'}]
    put:
      operationId: replaceDisk
      summary: >-
        Accepts the new disk of a running node in place of its lost disk. 409 if a partition would lose its majority.
        421 if a manager is asked to replace its own disk (`flotilla cluster replace`)
      x-access: operator
      parameters:
        - name: force
          in: query
          description: Gives up a broker's old disk even if partitions lose their majority
          schema: {type: boolean, default: false}
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '421': {$ref: '#/components/responses/Misdirected'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /v1/nodes/{id}/feature-level:
    parameters: [{$ref: '#/components/parameters/id'}]
    put:
      operationId: upgradeWithoutNode
      summary: Lets an old cluster rise to feature level 14 without a lost node (`flotilla cluster upgrade-without`)
      x-access: operator
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /v1/managers/{id}:
    parameters: [{$ref: '#/components/parameters/id'}]
    put:
      operationId: addManager
      summary: >-
        Makes a running manager a voter. All nodes must already list that manager. 421 if the request is sent to the new
        manager itself (`flotilla cluster add-manager`)
      x-access: operator
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Conflict'}
        '421': {$ref: '#/components/responses/Misdirected'}
        '503': {$ref: '#/components/responses/Unavailable'}
    delete:
      operationId: removeManager
      summary: Removes a manager from the voters (`flotilla cluster remove-manager`)
      x-access: operator
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /v1/configs:
    get:
      operationId: listConfigs
      summary: Lists all cluster configs (`flotilla cluster config`)
      x-access: reader
      responses:
        '200': {$ref: '#/components/responses/Configs'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '503': {$ref: '#/components/responses/Unavailable'}
    patch:
      operationId: alterConfigs
      summary: Changes cluster configs atomically, and returns them (`flotilla cluster config set`, `reset`)
      x-access: operator
      parameters:
        - name: set
          in: query
          description: A config to set, as `NAME=VALUE`. May be repeated
          schema: {type: string}
        - {name: reset, in: query, description: The name of a config to reset. May be repeated, schema: {type: string}}
        - name: dry_run
          in: query
          description: Returns the response without applying the change
          allowEmptyValue: true
          schema: {type: string}
      responses:
        '200': {$ref: '#/components/responses/Configs'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /v1/configs/confirm:
    post:
      operationId: confirmConfigFiles
      summary: >-
        Applies the config files that await confirmation because they can delete records (`flotilla cluster config
        confirm`)
      x-access: operator
      parameters:
        - name: dry_run
          in: query
          description: Returns the response without applying the files
          allowEmptyValue: true
          schema: {type: string}
        - name: expect
          in: query
          description: >-
            The `files` of a dry run, as JSON. If the pending files have changed since then, the status is 409
          schema: {type: string}
      responses:
        '200':
          description: The config files that awaited confirmation
          content:
            application/json:
              schema:
                type: object
                required: [files, affected]
                properties:
                  files:
                    description: For each broker id, the values in the broker's config file that can delete records
                    type: object
                    additionalProperties: {type: object, additionalProperties: {type: string}}
                  affected:
                    description: For each topic config, its new default and the topics that inherit that default
                    type: object
                    additionalProperties:
                      type: object
                      required: [value, topics]
                      properties:
                        value: {type: string}
                        topics: {type: array, items: {type: string}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /v1/access:
    put:
      operationId: turnAccessOn
      summary: Turns on authentication and ACLs (`flotilla cluster access on`)
      x-access: superuser
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
    delete:
      operationId: turnAccessOff
      summary: Turns off authentication, and all ACLs except those that deny (`flotilla cluster access off`)
      x-access: superuser
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /v1/accounts:
    get:
      operationId: listAccounts
      summary: The users, ACLs and access keys, for `flotilla user` and `flotilla acl`. The format may change in any version
      x-access: superuser
      responses:
        '200':
          description: The lists, without any secret
          content: {application/json: {schema: {type: object, additionalProperties: true}}}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '503': {$ref: '#/components/responses/Unavailable'}
    post:
      operationId: changeAccounts
      summary: One change by `flotilla user` or `flotilla acl`. The format may change in any version, so programs use `/v1/data`
      x-access: superuser
      requestBody:
        required: true
        content: {application/json: {schema: {type: object, additionalProperties: true}}}
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /v1/superusers/{name}:
    parameters: [{$ref: '#/components/parameters/name'}]
    put:
      operationId: addSuperuser
      summary: Makes a user a superuser (`flotilla cluster superuser`)
      x-access: superuser
      parameters: [{$ref: '#/components/parameters/literal'}]
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
    delete:
      operationId: removeSuperuser
      summary: Makes a superuser an ordinary user (`flotilla cluster superuser --undo`)
      x-access: superuser
      parameters: [{$ref: '#/components/parameters/literal'}]
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /v1/data/{path}:
    parameters: [{$ref: '#/components/parameters/path'}]
    get:
      operationId: relayGet
      summary: >-
        Relays the request, with its query and body, to `/{path}` of a broker. 404 without `--broker-http`, and 502 if
        no broker responds
      x-access: user, with the ACLs that the broker demands. Anonymous only with `--console-data`
      responses:
        2XX: {$ref: '#/components/responses/Relayed'}
        4XX: {$ref: '#/components/responses/Relayed'}
        5XX: {$ref: '#/components/responses/Relayed'}
    post:
      operationId: relayPost
      summary: >-
        Relays the request, with its query and body, to `/{path}` of a broker. 404 without `--broker-http`, and 502 if
        no broker responds
      x-access: user, with the ACLs that the broker demands. Anonymous only with `--console-data`
      requestBody: {content: {'*/*': {}}}
      responses:
        2XX: {$ref: '#/components/responses/Relayed'}
        4XX: {$ref: '#/components/responses/Relayed'}
        5XX: {$ref: '#/components/responses/Relayed'}
    put:
      operationId: relayPut
      summary: >-
        Relays the request, with its query and body, to `/{path}` of a broker. 404 without `--broker-http`, and 502 if
        no broker responds
      x-access: user, with the ACLs that the broker demands. Anonymous only with `--console-data`
      requestBody: {content: {'*/*': {}}}
      responses:
        2XX: {$ref: '#/components/responses/Relayed'}
        4XX: {$ref: '#/components/responses/Relayed'}
        5XX: {$ref: '#/components/responses/Relayed'}
    patch:
      operationId: relayPatch
      summary: >-
        Relays the request, with its query and body, to `/{path}` of a broker. 404 without `--broker-http`, and 502 if
        no broker responds
      x-access: user, with the ACLs that the broker demands. Anonymous only with `--console-data`
      requestBody: {content: {'*/*': {}}}
      responses:
        2XX: {$ref: '#/components/responses/Relayed'}
        4XX: {$ref: '#/components/responses/Relayed'}
        5XX: {$ref: '#/components/responses/Relayed'}
    delete:
      operationId: relayDelete
      summary: >-
        Relays the request, with its query and body, to `/{path}` of a broker. 404 without `--broker-http`, and 502 if
        no broker responds
      x-access: user, with the ACLs that the broker demands. Anonymous only with `--console-data`
      responses:
        2XX: {$ref: '#/components/responses/Relayed'}
        4XX: {$ref: '#/components/responses/Relayed'}
        5XX: {$ref: '#/components/responses/Relayed'}
  /v1/dev:
    get:
      operationId: getDev
      summary: 'Only in `flotilla dev`: lists the nodes with their states, and the findings of `--verify`'
      x-access: anyone
      security: []
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [nodes]
                properties:
                  nodes:
                    type: array
                    items:
                      type: object
                      required: [id, role, state, cut, http]
                      properties:
                        id: {type: integer}
                        role: {type: string, enum: [broker, manager]}
                        state: {type: string, enum: [running, paused, stopped]}
                        cut: {type: boolean}
                        http: {type: string}
                  verify:
                    type: object
                    required: [acknowledged, lost, longest_wait_ms]
                    properties:
                      acknowledged: {type: integer}
                      lost: {type: integer}
                      longest_wait_ms: {type: integer}
                    description: Present only with `--verify`
        '403': {$ref: '#/components/responses/Forbidden'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /v1/dev/nodes/{id}/{action}:
    parameters: [{$ref: '#/components/parameters/id'}, {$ref: '#/components/parameters/action'}]
    post:
      operationId: actOnNode
      summary: 'Only in `flotilla dev`: applies `kill`, `start`, `pause`, `resume`, `cut` or `heal` to a node'
      x-access: anyone
      security: []
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '400': {$ref: '#/components/responses/Invalid'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /healthz:
    get:
      operationId: getHealth
      summary: 200 if this manager knows a leader, or else 503 with the reason
      x-access: anyone
      security: []
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '403': {$ref: '#/components/responses/Text'}
        '503': {$ref: '#/components/responses/Text'}
  /readyz:
    get:
      operationId: getReadiness
      summary: Like `/healthz`, but also 503 until this manager has caught up
      x-access: anyone
      security: []
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '403': {$ref: '#/components/responses/Text'}
        '503': {$ref: '#/components/responses/Text'}
  /metrics:
    get:
      operationId: getMetrics
      summary: Returns the metrics in Prometheus's text format
      x-access: anyone
      security: []
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '403': {$ref: '#/components/responses/Text'}
  /v1/me:
    get:
      operationId: getMe
      summary: Returns the user who has logged in
      x-access: user
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [user, sees_cluster]
                properties:
                  user: {type: [string, 'null'], description: 'Null without a login, and for the token'}
                  sees_cluster: {type: boolean, description: Whether the caller is a reader}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
  /v1/logout:
    get:
      operationId: logOut
      summary: Makes a browser discard its credentials, by accepting only the user `logout` with the password `logout`
      x-access: anyone
      security: []
      responses:
        '200':
          description: The browser now holds credentials that permit nothing
          content: {text/plain: {schema: {type: string}}}
        '401': {description: The request has any other credentials, content: {text/plain: {schema: {type: string}}}}
  /openapi.yaml:
    get:
      operationId: getOpenApi
      summary: Returns the OpenAPI document of this API
      x-access: anyone
      security: []
      responses:
        '200': {description: OK, content: {application/yaml: {}}}
components:
  securitySchemes:
    password: {type: http, scheme: basic, description: A user and its password. Only over TLS}
    token: {type: http, scheme: bearer, description: The admin token}
    certificate: {type: mutualTLS, description: A client certificate signed by the cluster's CA}
  parameters:
    id: {name: id, in: path, required: true, schema: {type: integer}, description: The node's id}
    topic: {name: topic, in: path, required: true, schema: {type: string}}
    partition: {name: partition, in: path, required: true, schema: {type: integer}}
    name: {name: name, in: path, required: true, schema: {type: string}, description: The user's name}
    action:
      name: action
      in: path
      required: true
      schema: {type: string, enum: [kill, start, pause, resume, cut, heal]}
    path:
      name: path
      in: path
      required: true
      schema: {type: string}
      description: A path of the broker's API, without its first slash. Do not escape the other slashes
    prefix: {name: prefix, in: query, schema: {type: string}, description: Only topics whose names begin with this text}
    limit:
      name: limit
      in: query
      schema: {type: integer, minimum: 1, maximum: 1000, default: 100}
      description: The size of a page, up to 1000
    after: {name: after, in: query, schema: {type: string}, description: The `next` of the previous page}
    contains:
      name: contains
      in: query
      schema: {type: string}
      description: Only topics whose names contain this text, in any letter case
    literal:
      name: literal
      in: query
      schema: {type: string}
      description: A flag without a value. Uses the name literally, even if it looks like a list or begins with `User:`
  responses:
    Text: {description: Plain text, content: {text/plain: {schema: {type: string}}}}
    Relayed:
      description: The broker's response, as described in the broker's OpenAPI document, or the manager's error as text
      content:
        application/json: {schema: {type: object, additionalProperties: true}}
        text/plain: {schema: {type: string}}
    Configs:
      description: Cluster configs
      content:
        application/json:
          schema:
            type: object
            required: [configs]
            properties:
              configs:
                type: array
                items:
                  type: object
                  required: [name, value, source, documentation]
                  properties:
                    name: {type: string}
                    value: {type: string}
                    source: {type: string, enum: [dynamic, file, default]}
                    documentation: {type: string}
                    overridden_by:
                      type: object
                      description: The config that applies instead, such as the same default in a smaller unit
                      required: [name, value, source]
                      properties:
                        name: {type: string}
                        value: {type: string}
                        source: {type: string, enum: [dynamic, file]}
              affected:
                type: object
                description: >-
                  After a change, the topic configs whose default changed, each with the topics that inherit it
                additionalProperties:
                  type: object
                  required: [value, topics]
                  properties:
                    value: {type: string}
                    topics: {type: array, items: {type: string}}
    Invalid: {description: A parameter is invalid, content: {text/plain: {schema: {type: string}}}}
    Unauthenticated:
      description: The credentials are missing or wrong
      content: {text/plain: {schema: {type: string}}}
    Forbidden:
      description: The user is not authorized, or the request is cross-origin or uses an unknown host name
      content: {text/plain: {schema: {type: string}}}
    NotFound: {description: The requested resource does not exist, content: {text/plain: {schema: {type: string}}}}
    Conflict: {description: The change was refused, content: {text/plain: {schema: {type: string}}}}
    Misdirected: {description: Send the request to another manager, content: {text/plain: {schema: {type: string}}}}
    NoBroker: {description: No broker responds, content: {text/plain: {schema: {type: string}}}}
    NotCurrent:
      description: This manager cannot confirm with a leading manager that its metadata is current
      content: {text/plain: {schema: {type: string}}}
    Unavailable:
      description: The managers cannot reach a decision now. A change may still take effect
      content: {text/plain: {schema: {type: string}}}
  schemas:
    Broker:
      type: object
      required: [id, state, away_seconds, partitions, leads, may_stop]
      properties:
        id: {type: integer}
        state: {type: string, enum: [up, draining, away]}
        demoted:
          type: [string, 'null']
          description: 'Why the broker is demoted: `maintenance`, `slow-disk`, `hanging-disk` or `expired-certificate`'
        away_seconds: {type: [integer, 'null']}
        partitions: {type: integer, description: The number of partitions that are assigned to the broker}
        leads: {type: integer}
        may_stop:
          type: boolean
          description: >-
            Whether every partition keeps an in-sync majority without the broker, no write would have to wait for a slow
            disk, and the broker can rejoin
        waits_for_jobs:
          type: [boolean, 'null']
          description: Whether the broker's handovers wait for running jobs. Null if the broker has not reported that
        disk:
          type: [object, 'null']
          description: The broker's file system. Null while the broker is unavailable
          properties:
            free_bytes: {type: integer}
            total_bytes: {type: integer}
            replica_bytes: {type: integer}
    Partition:
      type: object
      required: [topic, partition, leader, replicas, in_sync, is_stopped]
      properties:
        topic: {type: string}
        partition: {type: integer}
        leader: {type: [integer, 'null']}
        replicas: {type: array, items: {type: integer}}
        in_sync:
          type: array
          items: {type: integer}
          description: Empty without a leader. During a move, it includes `removing` instead of `adding`
        is_stopped: {type: boolean, description: Whether too few replicas are running to elect a leader}
        adding: {type: array, items: {type: integer}, description: The brokers that are getting a copy}
        removing: {type: array, items: {type: integer}, description: The brokers that keep a replica until the move ends}
        is_pinned: {type: boolean, description: Whether a user has chosen the brokers}
    MoveProgress:
      type: [object, 'null']
      description: Null while no partition moves
      required: [partitions, remaining_bytes, is_estimate, bytes_per_second, remaining_seconds, is_paused]
      properties:
        partitions: {type: integer, description: The partitions that are being copied}
        remaining_bytes: {type: integer, description: Includes the partitions that wait on lost and draining brokers}
        is_estimate:
          type: boolean
          description: Whether `remaining_bytes` is only an upper limit, or is 0 because it is not measured yet
        bytes_per_second: {type: integer}
        remaining_seconds: {type: [integer, 'null'], description: Null while the copies do not advance}
        is_paused: {type: boolean}
    Move:
      type: object
      required: [partition, from, to]
      properties:
        partition: {type: string, description: '`TOPIC/NUMBER`'}
        from: {type: integer}
        to: {type: integer}
        cause: {type: string, description: 'Why the leader changes, for people'}
