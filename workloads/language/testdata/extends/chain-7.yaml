extends: chain-8.yaml
