framework:
  secret: unused
  messenger:
    failure_transport: failed
    routing:
      Jobs\Job: jobs
    transports:
      jobs:
        retry_strategy: { max_retries: 2 }
      failed: "%env(FAILED_DSN)%"

services:
  Jobs\Handler:
    tags: [messenger.message_handler]
  bus:
    alias: messenger.default_bus
    public: true
