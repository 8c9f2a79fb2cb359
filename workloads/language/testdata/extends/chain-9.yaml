extends: chain-10.yaml
