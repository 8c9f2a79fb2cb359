extends: chain-4.yaml
