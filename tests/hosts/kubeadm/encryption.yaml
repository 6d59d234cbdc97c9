# Secrets are encrypted in etcd, as in most real clusters. The key is only for tests.
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
  - resources: [secrets]
    providers:
      - aescbc:
          keys:
            - name: key1
              secret: b25seS1mb3ItdGhlLXRlc3RzLW9mLWV0Y2R0b3AtMzI=
