extends: chain-3.yaml
