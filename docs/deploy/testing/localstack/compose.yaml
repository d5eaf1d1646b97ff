services:
  sqs:
    image: flotilla:0.1.0-dev
    ports: ["127.0.0.1:4566:4566"]
    environment:
      FLOTILLA_HTTP: 4566
      FLOTILLA_QUEUES: |
        mail:VisibilityTimeout=120:DeadLetterQueue=failed:MaxReceiveCount=3
        orders.fifo:ContentBasedDeduplication=true
        failed
