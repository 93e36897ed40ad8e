apiVersion: v2
name: tuplet
description: Tuplet, a durable tuple space
type: application
version: 0.17.0
appVersion: 0.17.0
kubeVersion: ">=1.27.0-0"
keywords: [tuple space, job queue, coordination]
