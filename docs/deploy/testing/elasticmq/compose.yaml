services:
  sqs:
    image: flotilla:0.1.0-dev
    ports: ["127.0.0.1:9324:9324"]
    volumes: ["./elasticmq.conf:/opt/elasticmq.conf:ro"]
