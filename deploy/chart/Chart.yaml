apiVersion: v2
name: firecloud
description: A strongly consistent, replicated key-value store that speaks the Redis protocol.
version: 1.3.0
appVersion: 1.3.0
kubeVersion: ">=1.30.0-0"
