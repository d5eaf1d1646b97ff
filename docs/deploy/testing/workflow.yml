on: push
jobs:
  test:
    runs-on: ubuntu-24.04
    services:
      kafka:
        image: ${{ vars.FLOTILLA_IMAGE }}
        ports: ["9092:9092"]
    steps:
      - run: sudo apt-get update && sudo apt-get install -y kcat
      - run: echo paid | kcat -P -b localhost:9092 -t orders
      - run: kcat -C -b localhost:9092 -t orders -e | grep paid
