extends: chain-9.yaml
