apiVersion: v2
name: flotilla
description: A durable, replicated queue that speaks Kafka's protocol
version: 0.1.0
appVersion: 0.1.0
kubeVersion: ">=1.31.0-0"
