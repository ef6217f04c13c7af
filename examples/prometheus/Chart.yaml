apiVersion: v2
name: tripod-prometheus
description: Prometheus, with alert rules for Tripod itself
version: 0.1.0
