# The source of docs/reference/endpoints.md. `.ci/e2e interface` checks it against the routes and their responses.
openapi: 3.1.0
info:
  title: Flotilla broker
  version: '1'
  description: |-
    A broker serves these endpoints on its `--http` address, for all partitions of the cluster. Errors are JSON:
    `{"error": "..."}`. While access control is on, a client authenticates over TLS, with a certificate, a password
    (Basic) or a token (Bearer), and needs the ACL that is listed for the endpoint. While it is off, a client may do
    whatever no ACL denies. Later releases may add keys to a response.
servers: [{url: /}]
security: [{}, {password: []}, {token: []}, {certificate: []}]
paths:
  /:
    get:
      operationId: getIndex
      summary: Lists the endpoints, as text
      x-access: anyone
      security: []
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '403': {$ref: '#/components/responses/Forbidden'}
  /topics:
    get:
      operationId: listTopics
      summary: Lists the topics, except internal topics
      x-access: any user; shows what it may `describe`
      parameters:
        - name: details
          in: query
          schema: {type: boolean}
          description: >-
            With `true`, the broker queries all partition leaders and adds `records`, `written` and `cleanup_policy`
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [topics]
                properties:
                  topics:
                    type: array
                    items:
                      type: object
                      required: [name, partitions, replicas]
                      properties:
                        name: {type: string}
                        partitions: {type: integer}
                        replicas: {type: integer}
                        records: {type: [integer, 'null'], description: Null if a leader does not respond}
                        written: {type: [integer, 'null'], description: The sum of the end offsets}
                        cleanup_policy: {type: [string, 'null'], description: Null without `describe-configs`}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '503': {$ref: '#/components/responses/Unavailable'}
    post:
      operationId: createTopic
      summary: Creates a topic
      x-access: '`create` on the topic or the cluster'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [name]
              additionalProperties: false
              properties:
                name: {type: string, description: The topic's name}
                partitions: {type: integer, description: The number of partitions}
                replicas: {type: integer, description: The replication factor}
                configs:
                  $ref: '#/components/schemas/Configs'
                  description: 'Topic configs by name, such as `{"retention.ms": "7d"}`'
      responses:
        '201':
          description: Created
          content:
            application/json:
              schema:
                type: object
                required: [name, partitions, replicas]
                properties:
                  name: {type: string}
                  partitions: {type: integer}
                  replicas: {type: integer}
                  understood: {$ref: '#/components/schemas/Understood'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Conflict'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
  /topics/{topic}:
    parameters: [{$ref: '#/components/parameters/topic'}]
    get:
      operationId: describeTopic
      summary: Returns the configs of a topic, and its partitions with replicas, offsets and sizes
      x-access: '`describe` on the topic. Configs need `describe-configs`, and sizes `describe` on the cluster'
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [name, partitions, configs]
                properties:
                  name: {type: string}
                  partitions:
                    type: array
                    items:
                      type: object
                      required: [partition, leader, replicas, in_sync, start, end, last_stable, bytes]
                      properties:
                        partition: {type: integer}
                        leader: {type: [integer, 'null']}
                        replicas: {type: array, items: {type: integer}}
                        in_sync: {type: array, items: {type: integer}}
                        start: {type: [integer, 'null'], description: The first offset. Null if no leader responds}
                        end: {type: [integer, 'null'], description: The offset after the last record}
                        last_stable:
                          type: [integer, 'null']
                          description: >-
                            The first offset of the partition's oldest open transaction, or `end` if none is open
                        bytes:
                          type: [integer, 'null']
                          description: The size on the leader. Null if unknown, or without `describe` on the cluster
                  configs:
                    type: [array, 'null']
                    items: {$ref: '#/components/schemas/Config'}
                    description: Null without `describe-configs` on the topic
                  is_queue: {type: boolean, description: Whether a share group of the same name reads the topic}
                  dead_letter_sources:
                    type: array
                    items: {type: [string, 'null']}
                    description: The share groups whose dead letters the topic stores. A name is null without `describe` on that group
                  link:
                    type: object
                    description: Present only while the topic is linked to another cluster
                    required: [source, records, lag, lag_ms, missed, stopped]
                    properties:
                      source: {type: string, description: The id of the source cluster}
                      records: {type: integer, description: The number of offsets in the destination topic}
                      lag:
                        type: integer
                        description: How many offsets the topic was behind the source at the link's last check
                      lag_ms:
                        type: [integer, 'null']
                        description: The time since the topic last had all committed records of the source
                      missed:
                        type: integer
                        description: The number of offsets that the source deleted before they were copied
                      stopped:
                        type: array
                        items:
                          type: object
                          required: [partition, cause]
                          properties:
                            partition: {type: integer}
                            cause: {type: string}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '503': {$ref: '#/components/responses/Unavailable'}
    patch:
      operationId: alterTopic
      summary: Either adds partitions to a topic or changes its configs
      x-access: '`alter` on the topic for partitions, `alter-configs` for configs'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                partitions: {type: integer, description: The new number of partitions}
                configs:
                  $ref: '#/components/schemas/Configs'
                  description: The configs to change. Null resets a config to its default
                dry_run: {type: boolean, description: Returns the response without applying the change}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [name]
                properties:
                  name: {type: string}
                  understood: {$ref: '#/components/schemas/Understood'}
                  deletes:
                    description: >-
                      The records that a shorter retention or compaction deletes. Null for other changes, or without
                      `describe`
                    type: [object, 'null']
                    required: [records, of, uncounted]
                    properties:
                      records: {type: integer, description: The maximum number of records that are deleted}
                      of: {type: integer, description: The total number of records in the counted partitions}
                      uncounted: {type: integer, description: The number of partitions whose leaders do not respond}
                      compacts: {type: boolean, description: Present only if the change turns on compaction}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
    delete:
      operationId: deleteTopic
      summary: Deletes a topic and its messages. 409 for the topic of a queue
      x-access: '`delete` on the topic'
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Topic'}}}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
  /topics/{topic}/messages:
    parameters: [{$ref: '#/components/parameters/topic'}]
    post:
      operationId: produce
      summary: Writes the body as one message, and responds once a majority of the replicas has it on disk
      x-access: '`write` on the topic'
      parameters:
        - name: partition
          in: query
          schema: {type: integer, minimum: 0}
          description: >-
            The partition to write to. Default: the key's partition. Without a key, partitions are chosen round-robin,
            and messages that arrive together go to the same partition. Required with `sequence`
        - {name: key, in: query, schema: {type: string}, description: 'The key, percent-encoded'}
        - {name: key_base64, in: query, schema: {type: string}, description: The key in base64}
        - name: header
          in: query
          schema: {type: array, items: {type: string}}
          description: '`NAME=VALUE`, percent-encoded. `NAME` alone has a null value. May be repeated'
        - name: header_base64
          in: query
          schema: {type: array, items: {type: string}}
          description: Like `header`, but with the value in base64
        - name: producer
          in: query
          schema: {type: integer, minimum: 0}
          description: An id from `POST /producers`. With `sequence`, it makes the request safe to repeat
        - name: sequence
          in: query
          schema: {type: integer, minimum: 0, maximum: 2147483647}
          description: >-
            The producer's sequence number for this message in its partition. It starts at 0, and wraps to 0 after
            2147483647. A reused number is treated as a retry
        - name: Idempotency-Key
          in: header
          schema: {type: string, minLength: 1, maxLength: 257}
          description: >-
            The message's deduplication id. While the partition remembers the id, a repeat stores nothing and gets
            status 200. A repeat with another key or value gets status 409
        - name: replace
          in: query
          schema: {type: boolean}
          description: >-
            Cancels the queue's job with this `Idempotency-Key`, and stores the new job in the same step. 409 if the job
            is running or held. Also needs `read` on the topic and the group
        - name: delay_ms
          in: query
          schema: {type: integer, minimum: 0}
          description: >-
            Delays the delivery to share groups by this many milliseconds. Requires the topic config
            `share.delivery.delay.ms`
        - name: timestamp_ms
          in: query
          schema: {type: integer, minimum: 0}
          description: >-
            The message's timestamp, in milliseconds since 1970. If the topic sets `share.delivery.delay.ms`, the
            timestamp schedules the message
      requestBody: {description: "The message's value, byte for byte", content: {'*/*': {}}}
      responses:
        '200':
          description: An earlier request has stored the message with this `Idempotency-Key`
          content: {application/json: {schema: {$ref: '#/components/schemas/Written'}}}
        '201':
          description: Created
          content: {application/json: {schema: {$ref: '#/components/schemas/Written'}}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '422':
          description: The queue has reached a limit on delayed jobs, so the job could not run on time. It was not written
          content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
    get:
      operationId: consume
      summary: Returns messages starting at the consumer's position, and an `ack` that commits them
      x-access: '`read` on the topic and the group'
      parameters:
        - {name: consumer, in: query, required: true, schema: {type: string}, description: The consumer's name}
        - name: ack
          in: query
          schema: {type: string}
          description: The `ack` of the previous response. Commits the messages of that response
        - name: wait_ms
          in: query
          schema: {type: integer, minimum: 0, maximum: 30000, default: 0}
          description: How long to wait if there is no message, up to 30000
        - {name: partition, in: query, schema: {type: integer, minimum: 0}, description: Reads only this partition}
        - name: max
          in: query
          schema: {type: integer, minimum: 1, maximum: 1000, default: 100}
          description: The maximum number of messages to return, up to 1000
        - name: isolation
          in: query
          schema: {type: string, enum: [read_committed, read_uncommitted], default: read_committed}
          description: '`read_uncommitted` also returns the messages of open and aborted transactions'
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [messages, ack]
                properties:
                  messages: {type: array, items: {$ref: '#/components/schemas/Message'}}
                  ack: {type: string, description: Send this value with the next request to commit these messages}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
  /topics/{topic}/batch:
    parameters: [{$ref: '#/components/parameters/topic'}]
    post:
      operationId: produceBatch
      summary: Writes up to 1000 messages, and returns a result for each
      x-access: '`write` on the topic'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [messages]
              properties:
                messages:
                  type: array
                  maxItems: 1000
                  description: >-
                    Objects with a `value` or `value_base64`, and optionally `key`, `key_base64`, `headers`, `partition`,
                    `timestamp_ms`, `delay_ms` and `id`
                  items:
                    type: object
                    additionalProperties: false
                    properties:
                      value: {description: 'A string is stored as its text, null as a tombstone, and other JSON as written'}
                      value_base64: {type: string}
                      key: {type: [string, 'null']}
                      key_base64: {type: string}
                      id: {type: string, description: 'The deduplication id, like `Idempotency-Key`'}
                      replace: {type: boolean, description: Like the parameter `replace` for a single message}
                      headers:
                        type: array
                        items:
                          type: object
                          additionalProperties: false
                          required: [key]
                          properties: {key: {type: string}, value: {type: [string, 'null']}, value_base64: {type: string}}
                      partition:
                        type: integer
                        minimum: 0
                        description: "Default: the key's partition. All messages without a key go to one partition"
                      timestamp_ms: {type: integer, minimum: 0, description: Milliseconds since 1970}
                      delay_ms:
                        type: integer
                        minimum: 0
                        description: Delays the delivery to share groups by this many milliseconds
      responses:
        '201':
          description: All messages were written
          content: {application/json: {schema: {$ref: '#/components/schemas/BatchResults'}}}
        '400':
          description: No message was written. The error is plain text if the path is not UTF-8
          content:
            application/json: {schema: {$ref: '#/components/schemas/BatchResults'}}
            text/plain: {schema: {type: string}}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409':
          description: >-
            A deduplication id belongs to a message with another key or value, or a job was not replaced. No
            message was written
          content: {application/json: {schema: {$ref: '#/components/schemas/BatchResults'}}}
        '413':
          description: The body or one message is too large. No message was written
          content: {application/json: {schema: {$ref: '#/components/schemas/BatchResults'}}}
        '422':
          description: The queue has reached a limit on delayed jobs, so a job could not run on time. No message was written
          content: {application/json: {schema: {$ref: '#/components/schemas/BatchResults'}}}
        '503':
          description: No message was written. Retry later, preferably on another broker
          content: {application/json: {schema: {$ref: '#/components/schemas/BatchResults'}}}
        '504':
          description: Some outcomes are unknown, or only some messages were written
          content: {application/json: {schema: {$ref: '#/components/schemas/BatchResults'}}}
  /topics/{topic}/size:
    parameters: [{$ref: '#/components/parameters/topic'}]
    get:
      operationId: getBacklog
      summary: Returns how many messages the consumer has not acknowledged
      x-access: '`read` on the topic and the group'
      parameters:
        - {name: consumer, in: query, required: true, schema: {type: string}, description: The consumer's name}
        - name: isolation
          in: query
          schema: {type: string, enum: [read_committed, read_uncommitted], default: read_committed}
          description: '`read_uncommitted` also counts the messages after the start of an open transaction'
      responses:
        '200':
          description: OK
          content: {application/json: {schema: {type: object, required: [size], properties: {size: {type: integer}}}}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
  /topics/{topic}/leases:
    parameters: [{$ref: '#/components/parameters/topic'}]
    post:
      operationId: lease
      summary: Locks messages for a worker of a share group, and returns each with a `receipt`
      x-access: '`read` on the topic and the group'
      parameters:
        - {name: consumer, in: query, required: true, schema: {type: string}, description: The consumer's name}
        - name: max
          in: query
          schema: {type: integer, minimum: 1, maximum: 1000, default: 1}
          description: The maximum number of messages to lock, up to 1000
        - name: wait_ms
          in: query
          schema: {type: integer, minimum: 0, maximum: 30000, default: 0}
          description: How long to wait if no message is available, up to 30000
        - name: lock_ms
          in: query
          schema: {type: integer, minimum: 0, maximum: 43200000}
          description: How long the locks last, up to 12 hours. Overrides the group's lock duration and its backoff
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [messages]
                properties:
                  messages:
                    type: array
                    items:
                      allOf: [{$ref: '#/components/schemas/Message'}]
                      required: [receipt, deliveries]
                      properties:
                        receipt: {type: string, description: Identifies the lock in an acknowledgement}
                        deliveries: {type: integer, description: 1 for the first delivery}
                        id: {type: string, description: 'The job''s id, as `PARTITION:OFFSET`'}
                        identity: {type: string, description: Stays the same through retries and a redrive}
                  lock_ms: {type: integer, description: How long the locks last. Absent if no message was leased}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /topics/{topic}/acks:
    parameters: [{$ref: '#/components/parameters/topic'}]
    post:
      operationId: acknowledge
      summary: Accepts, releases, postpones, rejects or renews up to 1000 leased messages. 409 if a lock was lost
      x-access: '`read` on the topic and the group'
      parameters:
        - {name: consumer, in: query, required: true, schema: {type: string}, description: The consumer's name}
        - name: lease
          in: query
          schema: {type: integer, minimum: 0, maximum: 1000}
          description: If all acknowledgements succeed, leases up to this many new messages
        - name: wait_ms
          in: query
          schema: {type: integer, minimum: 0, maximum: 30000, default: 0}
          description: How long `lease` waits if no message is available, up to 30000
        - name: lock_ms
          in: query
          schema: {type: integer, minimum: 0, maximum: 43200000}
          description: How long the locks of `lease` last, up to 12 hours
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                accept:
                  type: array
                  items: {type: string}
                  description: The receipts of messages that were processed successfully
                release: {type: array, items: {type: string}, description: The receipts of messages to deliver again}
                postpone:
                  type: array
                  items: {type: string}
                  description: The receipts of messages to deliver again after `delay_ms`, without counting a failure
                reject:
                  type: array
                  items: {type: string}
                  description: The receipts of messages that must not be delivered again
                renew:
                  type: array
                  items: {type: string}
                  description: The receipts of messages whose locks are to be renewed
                lock_ms:
                  type: integer
                  minimum: 0
                  maximum: 43200000
                  description: How long the renewed locks last from now, up to 12 hours
                delay_ms:
                  type: integer
                  minimum: 0
                  maximum: 604800000
                  description: How long released and postponed messages wait. Overrides the group's backoff
                reason:
                  type: string
                  description: >-
                    The reason to store in the dead letters of rejected and released messages. Truncated to 512 bytes
      responses:
        '200':
          description: All acknowledgements succeeded
          content: {application/json: {schema: {$ref: '#/components/schemas/Acks'}}}
        '400':
          description: The request is invalid. The error is plain text if the path is not UTF-8
          content:
            application/json: {schema: {$ref: '#/components/schemas/Acks'}}
            text/plain: {schema: {type: string}}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409':
          description: Some locks were lost. The other acknowledgements succeeded
          content: {application/json: {schema: {$ref: '#/components/schemas/Acks'}}}
        '413': {$ref: '#/components/responses/TooLarge'}
        '503':
          description: Nothing was changed. Retry later, preferably on another broker
          content: {application/json: {schema: {$ref: '#/components/schemas/Acks'}}}
        '504':
          description: Some outcomes are unknown, or only some acknowledgements succeeded
          content: {application/json: {schema: {$ref: '#/components/schemas/Acks'}}}
  /topics/{topic}/jobs:
    parameters: [{$ref: '#/components/parameters/topic'}]
    get:
      operationId: listJobs
      summary: Lists the unfinished and held jobs of a share group in pages, without locking them
      x-access: '`read` on the topic and the group'
      parameters:
        - {name: consumer, in: query, required: true, schema: {type: string}, description: The consumer's name}
        - name: state
          in: query
          schema: {type: string, enum: [waiting, blocked, scheduled, retrying, delayed, running, failing, held]}
          description: Lists only the jobs in this state. `delayed` means scheduled or retrying
        - {name: key, in: query, schema: {type: string}, description: 'Lists only the jobs with this key'}
        - {name: key_base64, in: query, schema: {type: string}, description: The same for a key in base64}
        - name: max
          in: query
          schema: {type: integer, minimum: 1, maximum: 1000, default: 100}
          description: The maximum number of jobs to list, up to 1000
        - name: order
          in: query
          schema: {type: string, enum: [id, due, newest], default: id}
          description: '`id`: by partition and offset. `due`: the oldest due job first, then the delayed jobs by due time. `newest`'
        - {name: cursor, in: query, schema: {type: string}, description: The `next_cursor` of the previous page}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [jobs, more]
                properties:
                  generation: {$ref: '#/components/schemas/Generation'}
                  more: {type: boolean, description: 'Whether the list continues. A page ends at `max` or after 3 seconds'}
                  next_cursor: {type: [string, 'null'], description: Selects the next page. Null at the end of the list}
                  keys:
                    type: array
                    description: On the first page, up to ten keys that are held, or have the most blocked jobs
                    items:
                      type: object
                      properties:
                        key: {type: string, description: The first 100 bytes as text}
                        blocked: {type: integer}
                        first:
                          type: [object, 'null']
                          description: The key's first job, which blocks the others
                          properties:
                            id: {type: string}
                            state: {type: string}
                            attempts: {type: integer}
                            due_ms: {type: [integer, 'null']}
                            locked_until_ms: {type: [integer, 'null']}
                  jobs:
                    type: array
                    items:
                      type: object
                      properties:
                        id: {type: string}
                        partition: {type: integer}
                        offset: {type: integer}
                        state: {type: string}
                        attempts:
                          type: integer
                          description: The deliveries so far that count towards the delivery limit
                        due_ms: {description: 'When the job is due, or null if it is not delayed'}
                        locked_until_ms: {description: 'When the lock of a running job ends, or null'}
                        timestamp_ms: {type: integer}
                        reason: {description: 'Why the last attempt failed, or null'}
                        key: {description: 'Text, or null. After 200 bytes, an ellipsis replaces the rest'}
                        value: {description: As `key`}
                        truncated: {type: boolean, description: Whether the key or the value is shortened}
                        blocked_by:
                          type: [string, 'null']
                          description: The id of the key's first unfinished job, if that is an earlier job
                        behind_transaction: {type: boolean, description: Whether the job waits for an open transaction}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
  /topics/{topic}/cancel:
    parameters: [{$ref: '#/components/parameters/topic'}]
    post:
      operationId: cancelJob
      summary: Cancels unfinished jobs. 409 if a job is finished, or is running and `running` is not set
      x-access: '`read` on the topic and the group'
      parameters:
        - {name: consumer, in: query, required: true, schema: {type: string}, description: The consumer's name}
        - {name: job, in: query, schema: {type: string}, description: 'Up to 100 job ids, such as `0:17,0:18`'}
        - {name: id, in: query, schema: {type: string}, description: 'Instead of `job`, the job''s deduplication id'}
        - {name: partition, in: query, schema: {type: integer}, description: 'With `offset`, replaces `job`'}
        - {name: offset, in: query, schema: {type: integer}, description: The job's offset}
        - name: key
          in: query
          schema: {type: string}
          description: Instead of `job`, cancels all unfinished jobs with this key. Repeat while `more` is true
        - {name: key_base64, in: query, schema: {type: string}, description: The same for a key in base64}
        - {name: running, in: query, schema: {type: boolean}, description: Cancels running jobs too}
        - {name: held, in: query, schema: {type: boolean}, description: Changes nothing unless each of the jobs is held}
        - {$ref: '#/components/parameters/generation'}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                properties:
                  cancelled: {type: boolean, description: False if the key has no unfinished job}
                  jobs: {type: array, items: {type: string}, description: The ids of the cancelled jobs}
                  more: {type: boolean, description: Whether the request ran out of time before the key's earliest jobs}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
  /queues:
    get:
      operationId: listQueues
      summary: Lists the queues with their job counts
      x-access: Shows the queues whose topic and group it may `describe`
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [queues, complete]
                properties:
                  complete: {type: boolean, description: False if a broker has not listed its queues}
                  cause: {type: [string, 'null'], description: Why the list is incomplete}
                  queues:
                    type: array
                    items:
                      type: object
                      description: The counts are those of `JobCounts`, and are missing if a leader does not respond
                      required: [name, workers]
                      properties:
                        name: {type: string}
                        workers: {type: [integer, 'null'], description: HTTP workers do not count}
                        waiting: {$ref: '#/components/schemas/JobCounts/properties/waiting'}
                        blocked: {$ref: '#/components/schemas/JobCounts/properties/blocked'}
                        delayed: {$ref: '#/components/schemas/JobCounts/properties/delayed'}
                        running: {$ref: '#/components/schemas/JobCounts/properties/running'}
                        failed: {$ref: '#/components/schemas/JobCounts/properties/failed'}
                        held: {$ref: '#/components/schemas/JobCounts/properties/held'}
                        oldest_waiting_ms: {$ref: '#/components/schemas/JobCounts/properties/oldest_waiting_ms'}
                        oldest_blocked_ms: {$ref: '#/components/schemas/JobCounts/properties/oldest_blocked_ms'}
                        behind_transaction: {$ref: '#/components/schemas/JobCounts/properties/behind_transaction'}
                        dropped: {$ref: '#/components/schemas/JobCounts/properties/dropped'}
                        held_back: {$ref: '#/components/schemas/JobCounts/properties/held_back'}
                        stalled: {$ref: '#/components/schemas/JobCounts/properties/stalled'}
                        paused: {$ref: '#/components/schemas/JobCounts/properties/paused'}
                        ordered: {$ref: '#/components/schemas/JobCounts/properties/ordered'}
                        at_blocked_limit: {$ref: '#/components/schemas/JobCounts/properties/at_blocked_limit'}
                        at_backoff_limit: {$ref: '#/components/schemas/JobCounts/properties/at_backoff_limit'}
                        at_lock_limit: {$ref: '#/components/schemas/JobCounts/properties/at_lock_limit'}
                        at_rate_limit: {$ref: '#/components/schemas/JobCounts/properties/at_rate_limit'}
                        at_running_limit: {$ref: '#/components/schemas/JobCounts/properties/at_running_limit'}
                        at_memory_limit: {$ref: '#/components/schemas/JobCounts/properties/at_memory_limit'}
                        awaits_promotion: {$ref: '#/components/schemas/JobCounts/properties/awaits_promotion'}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '503': {$ref: '#/components/responses/Unavailable'}
    post:
      operationId: createQueue
      summary: Creates a job queue, or changes the given settings of an existing queue
      x-access: >-
        `create` on the topics `NAME` and `NAME.dead`, `read` and `describe-configs` on `NAME`, `write` on `NAME.dead`, and
        `read` and `alter-configs` on the group `NAME`
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: '#/components/schemas/QueueSettings'}}}
      responses:
        '200':
          description: The queue already existed
          content: {application/json: {schema: {$ref: '#/components/schemas/QueueSettings'}}}
        '201':
          description: Created
          content: {application/json: {schema: {$ref: '#/components/schemas/QueueSettings'}}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Conflict'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
  /queues/{queue}:
    parameters: [{$ref: '#/components/parameters/queue'}]
    get:
      operationId: describeQueue
      summary: Returns the settings of a queue
      x-access: '`describe-configs` on the topic and the group'
      responses:
        '200':
          description: OK
          content: {application/json: {schema: {$ref: '#/components/schemas/QueueSettings'}}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '503': {$ref: '#/components/responses/Unavailable'}
    delete:
      operationId: deleteQueue
      summary: >-
        Deletes a queue with its jobs, its settings and its topic `NAME.dead`. 409 while the queue has Kafka workers, or
        another group reads its topic
      x-access: >-
        `delete` on the topic and the group, and `alter-configs` on the group. If they exist, also `delete` on the topic
        `NAME.dead` and the group `NAME.redrive.NAME`
      parameters:
        - {name: dry_run, in: query, schema: {type: boolean}, description: Only returns the `topics`}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [queue, topics, dry_run]
                properties:
                  queue: {type: string}
                  topics: {type: array, items: {type: string}, description: The topics that are deleted}
                  dry_run: {type: boolean}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
  /queues/{queue}/jobs:
    parameters: [{$ref: '#/components/parameters/queue'}]
    get:
      operationId: findJob
      summary: Returns the job with a deduplication id. 409 if several partitions have such a job
      x-access: '`read` on the topic, the dead-letter topic and the group'
      parameters:
        - {name: id, in: query, required: true, schema: {type: string}, description: The deduplication id}
      responses:
        '200':
          description: OK
          content: {application/json: {schema: {$ref: '#/components/schemas/JobDetails'}}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
  /queues/{queue}/jobs/{job}:
    parameters:
      - {$ref: '#/components/parameters/queue'}
      - {name: job, in: path, required: true, schema: {type: string}}
    get:
      operationId: showJob
      summary: Returns the state, the attempts, the reason and the whole content of a job
      x-access: '`read` on the topic, the dead-letter topic and the group'
      responses:
        '200':
          description: OK
          content: {application/json: {schema: {$ref: '#/components/schemas/JobDetails'}}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
  /queues/{queue}/retry:
    parameters: [{$ref: '#/components/parameters/queue'}]
    post:
      operationId: retryJobs
      summary: Makes delayed or held jobs due now. By default, these are the jobs that are held or wait after a failure
      x-access: '`read` on the topic and the group'
      parameters:
        - {name: job, in: query, schema: {type: string}, description: 'Up to 100 job ids, such as `0:17,0:18`'}
        - {name: all, in: query, schema: {type: boolean}, description: Includes the scheduled jobs}
        - {name: running, in: query, schema: {type: boolean}, description: Ends the locks of running jobs too}
        - {$ref: '#/components/parameters/generation'}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                properties:
                  queue: {type: string}
                  retried: {type: integer}
                  not_ready:
                    type: array
                    description: The jobs among those in `job` that are due, but that no worker can get yet
                    items:
                      type: object
                      required: [id, cause]
                      properties:
                        id: {type: string}
                        cause: {type: string, enum: [blocked, held_back, transaction]}
                        blocked_by: {type: [string, 'null'], description: The id of the key's first unfinished job}
                        blocker_state: {type: [string, 'null'], description: The state of that job}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
  /queues/{queue}/purge:
    parameters: [{$ref: '#/components/parameters/queue'}]
    post:
      operationId: purgeQueue
      summary: Cancels all waiting, blocked and delayed jobs
      x-access: '`read` on the topic and the group'
      parameters:
        - {name: running, in: query, schema: {type: boolean}, description: Cancels the running jobs too}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema: {type: object, properties: {queue: {type: string}, purged: {type: integer}}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
  /queues/{queue}/pause:
    parameters: [{$ref: '#/components/parameters/queue'}]
    post:
      operationId: pauseQueue
      summary: Stops all deliveries
      x-access: '`describe` on the topic, and `alter-configs` on the group'
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema: {type: object, properties: {queue: {type: string}, paused: {type: boolean}}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
  /queues/{queue}/resume:
    parameters: [{$ref: '#/components/parameters/queue'}]
    post:
      operationId: resumeQueue
      summary: Ends a pause
      x-access: '`describe` on the topic, and `alter-configs` on the group'
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema: {type: object, properties: {queue: {type: string}, paused: {type: boolean}}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
  /leases:
    post:
      operationId: leaseByPriority
      summary: Leases from the first of several queues that has a job. The field `queue` names that queue
      x-access: '`read` on the topics and the groups'
      parameters:
        - {name: queues, in: query, required: true, schema: {type: string}, description: 'Such as `urgent,normal`'}
        - {name: max, in: query, schema: {type: integer, minimum: 1, maximum: 1000}, description: As for one topic}
        - {name: wait_ms, in: query, schema: {type: integer, minimum: 0, maximum: 30000}, description: As for one topic}
        - name: lock_ms
          in: query
          schema: {type: integer, minimum: 0, maximum: 43200000}
          description: As for one topic
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [messages]
                properties:
                  queue: {type: string, description: Absent if no message was leased}
                  messages: {$ref: '#/components/schemas/Acks/properties/messages'}
                  lock_ms: {type: integer}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /topics/{topic}/dead-letters:
    parameters: [{$ref: '#/components/parameters/topic'}]
    get:
      operationId: listDeadLetters
      summary: Lists the failed jobs of a share group and this topic that await a redrive, with reasons and attempts
      x-access: '`read` on the topic, the dead-letter topic and the group'
      parameters:
        - {name: consumer, in: query, required: true, schema: {type: string}, description: The consumer's name}
        - {name: key, in: query, schema: {type: string}, description: 'Lists only the jobs with this key'}
        - {name: key_base64, in: query, schema: {type: string}, description: The same for a key in base64}
        - name: max
          in: query
          schema: {type: integer, minimum: 1, maximum: 1000}
          description: 'The maximum number of dead letters to list. Default: 100'
        - name: order
          in: query
          schema: {type: string, enum: [id, due, newest], default: id}
          description: '`id`: by the partition and offset of the dead letter. `due`: the oldest first. `newest`'
        - {name: cursor, in: query, schema: {type: string}, description: The `next_cursor` of the previous page}
        - name: partition
          in: query
          schema: {type: integer}
          description: 'Instead of a cursor: `next.partition` of the previous page'
        - name: offset
          in: query
          schema: {type: integer}
          description: 'Instead of a cursor: `next.offset` of the previous page'
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [dead_letter_topic, dead_letters, next]
                properties:
                  dead_letter_topic: {type: string}
                  generation: {$ref: '#/components/schemas/Generation'}
                  dead_letters:
                    type: array
                    items:
                      type: object
                      required:
                        [partition, offset, timestamp_ms, job_partition, job_offset, attempts, reason, message, status,
                         key, value]
                      properties:
                        id: {type: string, description: The id that the job had in its queue}
                        partition: {type: integer, description: The partition of the dead-letter topic}
                        offset: {type: integer, description: The offset of the dead letter}
                        timestamp_ms: {type: integer, description: When the dead letter was written}
                        job_partition: {type: integer}
                        job_offset: {type: integer}
                        attempts: {type: [integer, 'null'], description: How many times the job was delivered}
                        reason: {type: [string, 'null'], description: The reason that the worker gave}
                        message:
                          type: [string, 'null']
                          description: Whether the job was rejected or reached the delivery limit
                        status:
                          type: string
                          enum: [ready, uncertain, missing]
                          description: Whether a redrive can send the job
                        key: {type: [string, 'null'], description: 'The first 512 bytes of the key, as text'}
                        value: {type: [string, 'null'], description: 'The first 512 bytes of the value, as text'}
                        truncated: {type: boolean, description: Whether the key or the value ends with an ellipsis}
                  next:
                    type: [object, 'null']
                    required: [partition, offset]
                    properties: {partition: {type: integer}, offset: {type: integer}}
                    description: Where a list in the order `id` continues. Otherwise null
                  next_cursor: {type: [string, 'null'], description: Selects the next page. Null at the end of the list}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /topics/{topic}/discard:
    parameters: [{$ref: '#/components/parameters/topic'}]
    post:
      operationId: discardFailedJob
      summary: Discards failed jobs, so that no redrive sends them. `job` can also name held jobs
      x-access: '`read` on the topic, the dead-letter topic, the group and the group `GROUP.redrive.TOPIC`'
      parameters:
        - {name: consumer, in: query, required: true, schema: {type: string}, description: The consumer's name}
        - {name: job, in: query, schema: {type: string}, description: 'Up to 100 job ids, such as `0:17,0:18`'}
        - {name: partition, in: query, schema: {type: integer}, description: 'With `offset`, replaces `job`'}
        - {name: offset, in: query, schema: {type: integer}, description: The dead letter's offset}
        - {$ref: '#/components/parameters/generation'}
      responses:
        '200':
          description: OK
          content: {application/json: {schema: {type: object, properties: {discarded: {type: integer}}}}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
  /topics/{topic}/redrive:
    parameters: [{$ref: '#/components/parameters/topic'}]
    post:
      operationId: redrive
      summary: Resends the jobs of a share group's new dead letters. Repeat the request until `remaining` is 0
      description: A dead-letter queue without a dead-letter topic of its own stands for all its source queues.
      x-access: >-
        `read` on the topic, the dead-letter topic, the group and the group `GROUP.redrive.TOPIC`, and `write` on the
        topic that gets the jobs
      parameters:
        - {name: consumer, in: query, required: true, schema: {type: string}, description: The consumer's name}
        - name: max
          in: query
          schema: {type: integer, minimum: 1, maximum: 1000}
          description: 'The maximum number of dead letters to read. Default: 1000'
        - name: to
          in: query
          schema: {type: string}
          description: Sends the jobs to this topic instead of their original topic
        - name: force
          in: query
          schema: {type: boolean}
          description: Sends the jobs even if other groups read the topic and will receive them too
        - {name: job, in: query, schema: {type: string}, description: 'Up to 100 job ids, such as `0:17,0:18`'}
        - name: partition
          in: query
          schema: {type: integer}
          description: With `offset`, replaces `job`
        - name: offset
          in: query
          schema: {type: integer}
          description: The dead letter's offset
        - name: include_uncertain
          in: query
          schema: {type: boolean}
          description: >-
            Also sends the record at a job's offset if the dead letter cannot prove that this record is the job
        - {$ref: '#/components/parameters/generation'}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [redriven, missing, uncertain, skipped, remaining, delay_ms]
                properties:
                  redriven: {type: integer, description: The number of jobs that were sent}
                  missing:
                    type: integer
                    description: Dead letters whose job was deleted, and that contain no copy of the job
                  uncertain:
                    type: integer
                    description: Dead letters that were kept, because their job cannot be verified
                  running:
                    type: integer
                    description: Dead letters that were kept, because a worker of the dead-letter queue has them
                  delay_ms: {type: integer, description: How long the topic delays the jobs that were sent}
                  skipped:
                    type: integer
                    description: >-
                      Duplicate dead letters, those whose deduplication ids belong to later jobs, and dead letters
                      of other groups or topics
                  remaining:
                    type: integer
                    description: The number of offsets in the dead-letter topic that have not been read yet
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
  /topics/{topic}/search:
    parameters: [{$ref: '#/components/parameters/topic'}]
    post:
      operationId: search
      summary: >-
        Reads and filters committed messages without a consumer group, one short step per request. Repeat the request
        with `next` until `next` is empty
      x-access: '`read` on the topic'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                from:
                  type: string
                  description: >-
                    Where to start in each partition: `earliest`, `latest`, an offset, `-N` for N before the end, or a
                    time such as `2026-03-01T14:30Z` or `1h`. Default: `earliest`
                partition: {type: integer, description: Reads only this partition}
                filter:
                  type: string
                  description: Only messages whose key, value or headers contain this text, in any letter case
                key:
                  type: string
                  description: >-
                    Only messages with exactly this key. An integer also matches a big-endian key of four or eight bytes
                fields:
                  type: boolean
                  description: >-
                    Lets the filter also match JSON fields, for example `status = PAID and not (total < 100 or gift =
                    true)`
                max:
                  type: integer
                  minimum: 1
                  maximum: 1000
                  default: 100
                  description: The maximum number of messages to return, up to 1000
                next:
                  $ref: '#/components/schemas/Ranges'
                  description: The `next` of the previous response. It replaces `from` and `partition`
                follow:
                  type: boolean
                  description: Keeps finished partitions in `next`, so that later requests return new messages
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [messages, next, scanned, remaining, skipped, unavailable, held_back]
                properties:
                  messages:
                    type: array
                    items:
                      allOf: [{$ref: '#/components/schemas/Message'}]
                      required: [bytes, truncated]
                      properties:
                        bytes: {type: integer, description: 'The size of the whole key, value and headers'}
                        truncated:
                          type: boolean
                          description: Whether a key or value was truncated at 64 KiB, or longer headers were omitted
                        decoded:
                          type: object
                          description: With `schema-registry`, the decoded key and value, if they refer to a schema
                          properties:
                            key: {type: string, description: The key's JSON as text}
                            key_schema: {type: integer, description: The id of the key's schema}
                            key_schema_guid:
                              type: string
                              description: The GUID of the key's schema, if a header contains it
                            key_error: {type: string, description: Why `key` is missing or truncated}
                            value: {type: string, description: The value's JSON as text}
                            value_schema: {type: integer, description: The id of the value's schema}
                            value_schema_guid:
                              type: string
                              description: The GUID of the value's schema, if a header contains it
                            value_error: {type: string, description: Why `value` is missing or truncated}
                    description: Ordered by timestamp
                  next: {$ref: '#/components/schemas/Ranges'}
                  scanned: {type: integer, description: The number of offsets that this request scanned}
                  remaining: {type: integer, description: The number of offsets that are left in `next`}
                  skipped: {type: integer, description: The number of batches that were too large to read completely}
                  undecoded:
                    type: object
                    required: [count, reason]
                    description: >-
                      The values that refer to a schema but were not decoded. The filter saw only their raw bytes
                    properties:
                      count: {type: integer, description: The number of such values that this request scanned}
                      reason: {type: string, description: Why the first of these values was not decoded}
                  unavailable:
                    type: array
                    items: {type: integer}
                    description: The partitions for which no leader responds
                  understood: {type: string, description: How the filter was interpreted. Absent without a filter}
                  held_back:
                    type: [integer, 'null']
                    description: >-
                      The number of offsets that open transactions hold back, and that are not read. Null if the request
                      contains `next`
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
  /producers:
    post:
      operationId: createProducer
      summary: Returns a new producer id
      x-access: '`write` on any topic, or `idempotent-write` on the cluster'
      responses:
        '201':
          description: Created
          content:
            application/json: {schema: {type: object, required: [producer], properties: {producer: {type: integer}}}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /consumers:
    post:
      operationId: registerConsumer
      summary: >-
        Registers a consumer at the first message of a topic. A consumer that is already registered keeps its position
      x-access: '`read` on the topic and the group. The settings of a shared one need `alter-configs` on the group'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [topic]
              additionalProperties: false
              properties:
                topic: {type: string, description: The topic's name}
                consumer:
                  type: string
                  description: >-
                    The consumer's name, which is also the name of its consumer group. Default: a generated name
                shared:
                  type: boolean
                  description: Registers the consumer as a share group, whose workers lease messages
                start:
                  type: string
                  enum: [earliest, latest]
                  description: Where a share group starts, `earliest` (the default) or `latest`
                lock_ms: {type: integer, description: How long a lease of the share group lasts}
                max_deliveries:
                  type: integer
                  description: The maximum number of times that the share group receives a message
                backoff_ms: {type: integer, description: 'How long a message waits after a failure, doubling each time'}
                max_backoff_ms: {type: integer, description: The maximum wait after a failure}
                dead_letter_topic:
                  type: string
                  description: >-
                    The topic that receives a copy of each message that is rejected or reaches `max_deliveries`
      responses:
        '201':
          description: Created
          content:
            application/json:
              schema:
                type: object
                required: [consumer, topic]
                properties: {consumer: {type: string}, topic: {type: string}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
  /groups:
    get:
      operationId: listGroups
      summary: >-
        Lists the groups with type, state, members and lag per topic, at most 5000 per broker. `complete` is false if
        some may be missing
      x-access: any user; shows what it may `describe`
      parameters:
        - name: contains
          in: query
          schema: {type: string}
          description: Only groups whose names contain this text, in any letter case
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
                      required:
                        [group, group_type, state, members, lag, topics, records, awaiting_redrive, redrive_position]
                      properties:
                        group: {type: string}
                        group_type: {$ref: '#/components/schemas/GroupType'}
                        state: {type: string, description: 'As in Kafka: `Stable`, `Empty` and so on'}
                        members: {type: integer}
                        lag:
                          type: [integer, 'null']
                          description: >-
                            The number of records after the committed offsets. In a partition without a committed
                            offset, all records count. For a share group, the number of unsettled records. Null if a
                            leader or the coordinator does not respond
                        topics:
                          type: object
                          additionalProperties: {type: [integer, 'null']}
                          description: The lag in each topic in which the group has offsets or assignments
                        records: {$ref: '#/components/schemas/Records'}
                        jobs: {$ref: '#/components/schemas/JobCounts'}
                        awaiting_redrive:
                          type: [integer, 'null']
                          description: The dead letters that await a redrive. Null if unknown, or for a consumer group
                        redrive_position:
                          type: boolean
                          description: Whether the group only records the position of a redrive, and so has no lag
                  complete: {type: boolean, description: False if some groups may be missing}
                  cause: {type: [string, 'null'], description: Why the list is incomplete}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /groups/{group}:
    parameters: [{$ref: '#/components/parameters/group'}]
    get:
      operationId: describeGroup
      summary: Returns the type, members and configs of a group, and the members, offset and lag of each partition
      x-access: '`describe` on the group; shows the topics that it may `describe`. Configs need `describe-configs`'
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [group, group_type, state, assignor, members, partitions, configs]
                properties:
                  group: {type: string}
                  group_type: {$ref: '#/components/schemas/GroupType'}
                  state: {type: string}
                  assignor: {type: string}
                  jobs: {$ref: '#/components/schemas/JobCounts'}
                  awaiting_redrive:
                    type: [integer, 'null']
                    description: The dead letters that await a redrive. Null if unknown, or for a consumer group
                  awaiting_redrive_complete:
                    type: [boolean, 'null']
                    description: False if more dead letters may await a redrive
                  dead_letter_sources:
                    type: array
                    items: {type: [string, 'null']}
                    description: >-
                      Only for a queue: the share groups that send their failed jobs to this queue. A name is null
                      without `describe` on that group
                  awaiting_redrive_by_topic: {type: object, additionalProperties: {type: [integer, 'null']}}
                  redrive_position:
                    type: boolean
                    description: Whether the group only records the position of a redrive, and so has no lag
                  members:
                    type: array
                    items:
                      type: object
                      required: [member, instance, client, host]
                      properties:
                        member: {type: string}
                        instance: {type: [string, 'null']}
                        client: {type: string}
                        host: {type: string}
                  partitions:
                    type: array
                    items:
                      type: object
                      required: [topic, partition, member, members, committed, end, lag, records]
                      properties:
                        topic: {type: string}
                        partition: {type: integer}
                        member: {type: [string, 'null'], description: Null in a share group}
                        members: {type: array, items: {type: string}}
                        committed:
                          type: [integer, 'null']
                          description: The committed offset, or the start offset of a share group
                        end: {type: [integer, 'null']}
                        lag: {type: [integer, 'null']}
                        records: {$ref: '#/components/schemas/Records'}
                        oldest_waiting_ms: {type: [integer, 'null'], description: How long the first waiting record has been due}
                        next_due_ms:
                          type: [integer, 'null']
                          description: When the next delayed record is due, in milliseconds since 1970
                        at_delay_bound:
                          type: [boolean, 'null']
                          description: Whether so many records are delayed that the group reads no new records
                    description: All partitions of the topics in which the group has offsets or assignments
                  configs:
                    type: [array, 'null']
                    items: {$ref: '#/components/schemas/Config'}
                    description: >-
                      The configs that apply to the group's type. Null without `describe-configs` on the group
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
    patch:
      operationId: alterGroup
      summary: Changes the configs of a group. The group does not have to exist yet
      x-access: '`alter-configs` on the group'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [configs]
              additionalProperties: false
              properties:
                configs:
                  $ref: '#/components/schemas/Configs'
                  description: The configs to change, under Kafka's names. Null resets a config to its default
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [group, understood]
                properties:
                  group: {type: string}
                  understood: {$ref: '#/components/schemas/Understood'}
                  warning: {type: string, description: Why the dead-letter topic cannot accept dead letters yet}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
    delete:
      operationId: deleteGroup
      summary: Deletes a group and its offsets. 409 while it has members
      x-access: '`delete` on the group'
      parameters:
        - {name: dry_run, in: query, schema: {type: boolean}, description: Only returns the `warning`}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [group]
                properties:
                  group: {type: string}
                  dry_run: {type: boolean}
                  warning: {type: string, description: Present only if finished jobs may run again}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
  /groups/{group}/offsets:
    parameters: [{$ref: '#/components/parameters/group'}]
    post:
      operationId: resetOffsets
      summary: Resets the offsets of a group. 409 while it has members, except in a dry run
      x-access: '`read` on the group and the topics'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                to:
                  type: string
                  description: >-
                    `earliest`, `latest`, an offset, `-N` for N before the end, or a time such as `2026-03-01T14:30Z` or
                    `1h`
                shift_by: {type: integer, description: 'Instead of `to`, moves each committed offset by this number'}
                topic:
                  type: string
                  description: 'Only this topic. Default: all partitions of the topics in which the group has offsets'
                partition: {type: integer, description: Only this partition of `topic`}
                dry_run: {type: boolean, description: Returns the new offsets without committing them}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [group, dry_run, partitions]
                properties:
                  group: {type: string}
                  dry_run: {type: boolean}
                  repeated_jobs: {type: [integer, 'null'], description: The finished jobs that a share group forgets}
                  partitions:
                    type: array
                    items:
                      type: object
                      required: [topic, partition, before, after]
                      properties:
                        topic: {type: string}
                        partition: {type: integer}
                        before: {type: [integer, 'null']}
                        after: {type: integer}
                        skips:
                          type: [integer, 'null']
                          description: >-
                            How many stored records the group skips. Negative if the group reads records again, and null
                            if the leader does not respond
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
  /brokers:
    get:
      operationId: listBrokers
      summary: Lists the disk use of each broker that responds, in total and per topic
      x-access: '`describe` on the cluster'
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [brokers]
                properties:
                  brokers:
                    type: array
                    items:
                      type: object
                      required: [id, disk_bytes, disk_free_bytes, log_bytes, topics]
                      properties:
                        id: {type: integer}
                        disk_bytes:
                          type: [integer, 'null']
                          description: The size of the file system that holds the broker's data directory
                        disk_free_bytes: {type: [integer, 'null']}
                        log_bytes: {type: integer, description: The total size of the broker's partitions}
                        topics:
                          type: object
                          additionalProperties: {type: integer}
                          description: The bytes of each topic that the user may `describe`
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /brokers/{id}:
    parameters: [{name: id, in: path, required: true, schema: {type: integer}}]
    get:
      operationId: describeBroker
      summary: Returns the version of a broker, and its configs under Kafka's names
      x-access: '`describe` on the cluster. Configs need `describe-configs`'
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [id, version, configs]
                properties:
                  id: {type: integer}
                  version: {type: [string, 'null'], description: Null if the broker is too old to report its version}
                  configs: {type: [array, 'null'], items: {$ref: '#/components/schemas/Config'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /transactions/{id}:
    parameters: [{name: id, in: path, required: true, schema: {type: string}, description: The transactional id}]
    delete:
      operationId: abortTransaction
      summary: Aborts the open transaction of a transactional id, and fences its producer
      x-access: '`write` on the transactional id'
      parameters:
        - name: start_time_ms
          in: query
          schema: {type: integer}
          description: Aborts only the transaction that began at this time, and not a later transaction
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema: {type: object, required: [id], properties: {id: {type: string}}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
  /transactions:
    get:
      operationId: listTransactions
      summary: Lists the open transactions, at most 200 per broker. `complete` is false if some may be missing
      x-access: any user; shows what it may `describe`
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [transactions, complete]
                properties:
                  transactions:
                    type: array
                    items:
                      type: object
                      required: [id, state, producer, timeout_ms, start_time_ms, topics]
                      properties:
                        id: {type: string, description: The transactional id}
                        state: {type: string, enum: [Ongoing, PrepareCommit, PrepareAbort]}
                        producer: {type: integer}
                        timeout_ms: {type: integer}
                        start_time_ms: {type: integer}
                        topics:
                          type: object
                          additionalProperties: {type: array, items: {type: integer}}
                          description: The partitions of each topic
                    description: Sorted by age, oldest first
                  complete: {type: boolean}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /users:
    get:
      operationId: listUsers
      summary: Lists the users that have a password, and the superusers
      x-access: '`describe` on the cluster'
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [users, login_required, me]
                properties:
                  users:
                    type: array
                    items:
                      type: object
                      required: [name, has_password, is_superuser]
                      properties:
                        name: {type: string}
                        has_password: {type: boolean}
                        is_superuser: {type: boolean}
                  login_required: {type: boolean}
                  me: {type: [string, 'null'], description: The user that sent the request}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /users/{name}:
    parameters: [{$ref: '#/components/parameters/name'}]
    put:
      operationId: setPassword
      summary: Creates a user, or changes its password
      x-access: '`alter` on the cluster, and superuser rights to change a superuser'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [password]
              additionalProperties: false
              properties: {password: {type: string, description: 1 to 1024 bytes without control characters}}
      responses:
        '200':
          description: OK
          content: {application/json: {schema: {type: object, required: [name], properties: {name: {type: string}}}}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Conflict'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
    delete:
      operationId: deleteUser
      summary: Deletes the password and the access keys of a user. The user's ACLs are kept
      x-access: '`alter` on the cluster, and superuser rights to change a superuser'
      responses:
        '200':
          description: OK
          content: {application/json: {schema: {type: object, required: [name], properties: {name: {type: string}}}}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
  /access-keys:
    get:
      operationId: listAccessKeys
      summary: Lists the access keys of SQS clients, without their secrets
      x-access: '`describe` on the cluster'
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [access_keys]
                properties: {access_keys: {type: array, items: {$ref: '#/components/schemas/AccessKey'}}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '503': {$ref: '#/components/responses/Unavailable'}
    post:
      operationId: createAccessKey
      summary: Generates an access key for a user. Only this response contains the secret
      x-access: '`alter` on the cluster, and superuser rights for a key of a superuser'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [user]
              additionalProperties: false
              properties: {user: {type: string, description: The name of a user who has a password}}
      responses:
        '201':
          description: Created
          content:
            application/json:
              schema:
                type: object
                required: [access_key_id, user, created_ms, secret_access_key]
                properties:
                  access_key_id: {type: string}
                  user: {type: string}
                  created_ms: {type: integer}
                  secret_access_key: {type: string}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
  /access-keys/{key}:
    parameters: [{name: key, in: path, required: true, schema: {type: string}, description: The access key's id}]
    delete:
      operationId: deleteAccessKey
      summary: Deletes an access key
      x-access: '`alter` on the cluster, and superuser rights for a key of a superuser'
      responses:
        '200':
          description: OK
          content: {application/json: {schema: {$ref: '#/components/schemas/AccessKey'}}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
  /acls:
    get:
      operationId: listAcls
      summary: Lists the ACLs
      x-access: '`describe` on the cluster'
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [acls]
                properties: {acls: {type: array, items: {$ref: '#/components/schemas/Acl'}}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '503': {$ref: '#/components/responses/Unavailable'}
    patch:
      operationId: alterAcls
      summary: Adds and removes up to 100 ACLs in one step
      x-access: '`alter` on the cluster'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                add:
                  type: array
                  items: {$ref: '#/components/schemas/Acl'}
                  description: The ACLs to add, in the format that `GET /acls` returns
                remove:
                  type: array
                  items: {$ref: '#/components/schemas/Acl'}
                  description: The ACLs to remove, in the format that `GET /acls` returns
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [added, removed]
                properties: {added: {type: integer}, removed: {type: integer}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Conflict'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/OutcomeUnknown'}
  /healthz:
    get:
      operationId: getHealth
      summary: 200 if this broker can serve clients, or else 503 with the reason
      x-access: anyone
      security: []
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '403': {$ref: '#/components/responses/Text'}
        '503': {$ref: '#/components/responses/Text'}
  /readyz:
    get:
      operationId: getReadiness
      summary: Like `/healthz`, but also 503 until all replicas on this broker have caught up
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
      x-access: anyone; the series of a topic or a group need `describe` on it
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '403': {$ref: '#/components/responses/Text'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /openapi.yaml:
    get:
      operationId: getOpenApi
      summary: Returns the OpenAPI document of this API
      x-access: anyone
      security: []
      responses:
        '200': {description: OK, content: {application/yaml: {}}}
        '403': {$ref: '#/components/responses/Forbidden'}
components:
  securitySchemes:
    password: {type: http, scheme: basic, description: A user and its password. Only over TLS}
    token: {type: http, scheme: bearer, description: 'An OAuth token, if the brokers accept tokens. Only over TLS'}
    certificate: {type: mutualTLS, description: A client certificate signed by the cluster's CA}
  parameters:
    topic: {name: topic, in: path, required: true, schema: {type: string}}
    queue: {name: queue, in: path, required: true, schema: {type: string}}
    group: {name: group, in: path, required: true, schema: {type: string}}
    name: {name: name, in: path, required: true, schema: {type: string}, description: The user's name}
    generation:
      name: generation
      in: query
      schema: {type: string}
      description: The `generation` of the response that listed the job. If it is out of date, nothing is changed
  responses:
    Text: {description: Plain text, content: {text/plain: {schema: {type: string}}}}
    Invalid:
      description: A parameter or the body is invalid. The error is plain text if the path is not UTF-8
      content:
        application/json: {schema: {$ref: '#/components/schemas/Error'}}
        text/plain: {schema: {type: string}}
    Unauthenticated:
      description: The credentials are missing or wrong
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    Forbidden:
      description: No ACL allows the request, or the request is cross-origin or uses an unknown host name
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    NotFound:
      description: The resource in the path or in a parameter does not exist
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    Conflict:
      description: The request conflicts with the current state
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    TooLarge:
      description: The body or a message exceeds a limit
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    Unavailable:
      description: Nothing was changed. Retry later, preferably on another broker
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    OutcomeUnknown:
      description: A change may or may not have been made
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
  schemas:
    Error:
      type: object
      required: [error]
      properties: {error: {type: string, description: 'What went wrong, and what to do'}}
    Topic:
      type: object
      required: [name, partitions, replicas]
      properties:
        name: {type: string}
        partitions: {type: integer}
        replicas: {type: integer}
    Generation:
      type: string
      description: Changes when the topic or the dead-letter topic is replaced, after which the same ids mean other jobs
    JobDetails:
      type: object
      required: [id, state, attempts, due_ms, failed_ms, awaits_redrive, reason, identity]
      properties:
        id: {type: string}
        state:
          type: string
          enum: [waiting, blocked, scheduled, retrying, running, failing, held, failed, finished, cancelled, deleted]
          description: >-
            Only a lookup by deduplication id tells a cancelled job from a finished job. Of a deleted job, only the job
            id is left
        attempts: {type: [integer, 'null']}
        due_ms: {type: [integer, 'null']}
        locked_until_ms: {type: [integer, 'null'], description: When the lock of a running job ends}
        failed_ms: {type: [integer, 'null']}
        generation: {$ref: '#/components/schemas/Generation'}
        awaits_redrive: {type: boolean, description: False once a failed job is redriven or discarded}
        blocked_by:
          type: [string, 'null']
          description: The id of the key's first unfinished job, if that is an earlier job
        blocker_state: {type: [string, 'null'], description: The state of that job}
        behind_transaction: {type: boolean, description: Whether the job waits for an open transaction}
        reason: {type: [string, 'null']}
        identity: {type: [string, 'null']}
        timestamp_ms: {$ref: '#/components/schemas/Message/properties/timestamp_ms'}
        key: {$ref: '#/components/schemas/Message/properties/key'}
        key_base64: {$ref: '#/components/schemas/Message/properties/key_base64'}
        value: {$ref: '#/components/schemas/Message/properties/value'}
        value_base64: {$ref: '#/components/schemas/Message/properties/value_base64'}
        headers: {$ref: '#/components/schemas/Message/properties/headers'}
    Written:
      type: object
      required: [partition, offset]
      properties:
        partition: {type: integer}
        offset: {type: integer}
        duplicate: {type: boolean, description: Whether an earlier request has stored the message. Only with an id}
        state:
          type: string
          enum: [waiting, scheduled, running, held, finished, failed, cancelled]
          description: For a duplicate in a queue, what has become of the first job
        due_ms: {type: integer, description: 'When the first job is due, if it is scheduled'}
        due_differs: {type: boolean, description: Present if the duplicate asked for another time than the first job}
        replaced: {type: string, description: 'With `replace`, the job id of the earlier job, if there was one'}
        replaced_state: {$ref: '#/components/schemas/Written/properties/state'}
    BatchResults:
      type: object
      properties:
        results:
          type: array
          description: One result for each message, in the order of the request. Absent if the whole request was refused
          items:
            type: object
            required: [result, partition]
            properties:
              result: {type: string, enum: [done, refused, unknown]}
              partition: {type: integer}
              offset: {type: integer, description: Present if the result is `done`}
              duplicate: {type: boolean, description: Whether an earlier send has stored the message. Only with an id}
              state: {$ref: '#/components/schemas/Written/properties/state'}
              due_ms: {$ref: '#/components/schemas/Written/properties/due_ms'}
              due_differs: {$ref: '#/components/schemas/Written/properties/due_differs'}
              replaced: {$ref: '#/components/schemas/Written/properties/replaced'}
              replaced_state: {$ref: '#/components/schemas/Written/properties/replaced_state'}
              error: {type: string, description: Present for any other result}
        error: {type: string, description: Present unless all messages were written}
    Configs: {type: object, additionalProperties: {type: [string, number, boolean, 'null']}}
    Understood:
      description: The durations and sizes among the configs of the request, in words, such as `7 days`
      type: object
      additionalProperties: {type: string}
    Config:
      type: object
      required: [name, value, is_default, documentation]
      properties:
        name: {type: string}
        value: {type: string}
        is_default: {type: boolean}
        documentation: {type: string}
    GroupType: {type: string, enum: [classic, consumer, share]}
    JobCounts:
      description: >-
        The jobs of a share group in all its topics, counted as by `flotilla queue list`. Missing for other groups, and
        if a leader does not respond
      type: object
      required: [waiting, delayed, running, failed, oldest_waiting_ms, dropped, held_back, stalled, paused]
      properties:
        waiting: {type: integer, description: Jobs that are waiting for a worker}
        blocked: {type: integer, description: Jobs that wait for an earlier job with the same key}
        delayed: {type: integer, description: Jobs that are not due yet}
        running: {type: integer, description: Jobs that a worker has locked}
        failed:
          type: [integer, 'null']
          description: Failed jobs that were not redriven or discarded, including held jobs. Null if unknown
        held: {type: integer, description: Failed jobs that block their keys until they are retried or discarded}
        oldest_waiting_ms: {type: integer, description: How long the first waiting job has been due}
        oldest_blocked_ms: {type: integer, description: How long the oldest blocked job has been due}
        behind_transaction:
          type: integer
          description: The offsets from the first open transaction on, which no other count includes
        dropped:
          type: integer
          description: Jobs that were deleted unfinished or that failed without a dead letter, since the last reset
        held_back: {type: integer, description: 'Jobs that wait behind a limit on delayed, blocked or running jobs'}
        stalled: {type: boolean, description: Whether a job that is held back could run}
        paused: {type: boolean, description: Whether the delivery of jobs is paused}
        ordered: {type: boolean, description: Whether the jobs of a key run one after the other}
        at_blocked_limit: {type: boolean, description: Whether a partition has reached the limit on blocked jobs}
        at_backoff_limit: {type: boolean, description: The same for the limit on jobs that are in backoff or held}
        at_memory_limit: {type: boolean, description: The same for the leader's memory limit for delayed jobs}
        at_lock_limit: {type: boolean, description: Whether the queue is stalled because the workers hold all its locks}
        at_rate_limit: {type: boolean, description: Whether jobs wait because of the queue's `rate`}
        at_running_limit: {type: boolean, description: Whether jobs wait because of the queue's `max_running`}
        awaits_promotion: {type: boolean, description: Whether a restore or a link keeps the jobs from workers}
    Records:
      description: The records of a share group. Null for other groups, and if a leader does not respond
      type: [object, 'null']
      required: [waiting, delayed, locked, retried, archiving, archived, dead_lettered]
      properties:
        waiting: {type: integer, description: Records that are waiting for a worker}
        blocked: {type: integer, description: Records that wait for an earlier record with the same key}
        held: {type: integer, description: Failed records that block their keys}
        delayed: {type: integer, description: Records that are not due yet}
        locked: {type: integer, description: Records that a worker has locked}
        retried: {type: integer, description: Unsettled records with at least one failed delivery}
        archiving: {type: integer, description: Records that are waiting to be written to the dead-letter topic}
        archived:
          type: integer
          description: Records that were rejected or reached the delivery limit since the last reset
        dead_lettered: {type: integer, description: Archived records that were written to the dead-letter topic}
    Acks:
      type: object
      properties:
        results:
          type: object
          additionalProperties: {type: string, enum: [done, lost, refused, unknown]}
          description: >-
            The outcome for each receipt. `lost` and `refused` mean that nothing was changed. Absent if the whole
            request was refused
        error: {type: string, description: What went wrong. Absent if all acknowledgements succeeded}
        messages:
          type: array
          description: With `lease`, the next messages
          items:
            allOf: [{$ref: '#/components/schemas/Message'}]
            required: [receipt, deliveries]
            properties:
              receipt: {type: string}
              deliveries: {type: integer}
              id: {type: string}
              identity: {type: string}
        lock_ms: {type: integer, description: How long the locks of `messages` last}
        lease_error: {type: string, description: Why no message was leased although the acknowledgements succeeded}
    QueueSettings:
      type: object
      required: [name]
      properties:
        name: {type: string, description: The name of the topic and of the share group}
        partitions: {type: integer, description: 'The number of partitions. Default: 1'}
        retention_ms:
          type: [integer, 'null']
          description: >-
            How long finished jobs are kept. Dead letters are kept as long, but for at least 14 days. Default: 14 days
        expire_after_ms:
          type: [integer, 'null']
          description: 'How long after its due time a job is deleted even if it is unfinished. Default: never'
        lock_ms: {type: integer, description: 'How long a worker holds a job, at most 12 hours. Default: 30 seconds'}
        attempts:
          type: [integer, string]
          description: 'The maximum number of attempts per job, from 1 to 1000, or the string `unlimited`. Default: 5'
        backoff_ms: {type: integer, description: 'The wait after the first failure. Default: 5 seconds'}
        max_backoff_ms:
          type: integer
          description: 'The maximum wait after a failure. The wait doubles up to this limit. Default: 15 minutes'
        max_fetch: {type: integer, description: 'How many jobs one lease locks at most, or 0 for no limit. Default: 1'}
        rate:
          type: string
          description: >-
            The maximum rate at which all workers together get jobs, as in `10/s`, `1/m` or `500/h`. Default:
            `unlimited`
        max_running:
          type: [integer, string]
          description: 'How many jobs all workers together run at most, from 1 to 50000. Default: `unlimited`'
        ordered:
          type: boolean
          description: 'Whether the jobs of a key run one after the other. Default: only if the name ends in `.fifo`'
        on_failure:
          type: string
          enum: [continue, hold]
          description: >-
            With `hold`, a job that is rejected or out of attempts blocks its key until it is retried or discarded.
            Needs `ordered`. Default: `continue`
        repeat_finished: {type: boolean, writeOnly: true, description: Runs finished jobs again if the group was deleted}
        replicas: {type: integer, writeOnly: true, description: The replication factor}
        dead_letter_topic: {type: string, readOnly: true}
        paused: {type: boolean, readOnly: true}
        max_delayed: {type: integer, readOnly: true, description: The limit on delayed jobs in each partition}
        max_blocked_ranges: {type: integer, readOnly: true, description: The limit on blocked ranges in each partition}
    Message:
      description: >-
        A key or value that is not UTF-8 is returned as `key_base64` or `value_base64`. The same applies to headers
      type: object
      required: [partition, offset, timestamp_ms]
      properties:
        partition: {type: integer}
        offset: {type: integer}
        timestamp_ms: {type: integer}
        key: {type: [string, 'null']}
        key_base64: {type: string}
        value: {type: [string, 'null']}
        value_base64: {type: string}
        headers:
          type: array
          items:
            type: object
            properties:
              key: {type: string}
              key_base64: {type: string}
              value: {type: [string, 'null']}
              value_base64: {type: string}
          description: The headers in their original order. Absent if the message has no headers
    Ranges:
      description: For each partition, the next offset to read and the offset at which to stop
      type: object
      additionalProperties: {type: array, items: {type: integer}, minItems: 2, maxItems: 2}
    AccessKey:
      type: object
      required: [access_key_id, user, created_ms]
      properties:
        access_key_id: {type: string}
        user: {type: string}
        created_ms: {type: integer, description: 'When the key was created, in milliseconds since 1970'}
    Acl:
      type: object
      required: [user, effect, operation, resource]
      additionalProperties: false
      properties:
        user: {type: string, description: '`*` stands for everyone'}
        effect: {type: string, enum: [allow, deny]}
        operation:
          type: string
          enum: [all, read, write, create, delete, alter, describe, describe-configs, alter-configs, cluster-action,
            idempotent-write]
        resource: {type: string, enum: [topic, group, transactional-id, cluster]}
        name: {type: [string, 'null'], description: 'Null for the cluster, or to match all names'}
        is_prefix: {type: boolean, description: Whether `name` is a prefix}
        from: {type: [string, 'null'], description: The client's IP address. Null matches any address}
