extends: chain-7.yaml
