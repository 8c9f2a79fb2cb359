extends: chain-6.yaml
