apiVersion: v2
name: tuplet
description: Tuplet, a durable tuple space
type: application
version: 1.0.0-dev
appVersion: 1.0.0-dev
kubeVersion: ">=1.27.0-0"
keywords: [tuple space, job queue, coordination]
