apiVersion: v2
name: page
description: A page behind a Service.
type: application
version: 1.2.3
appVersion: "1"
