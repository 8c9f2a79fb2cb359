extends: chain-2.yaml
