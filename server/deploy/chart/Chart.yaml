apiVersion: v2
name: tuplet
description: Tuplet, a durable tuple space
type: application
version: 1.0.0-rc.2
appVersion: 1.0.0-rc.2
kubeVersion: ">=1.27.0-0"
keywords: [tuple space, job queue, coordination]
