# examples/build sets it to the image that it made.
image: ""

# Where alerts go, each as HOST:PORT, by HTTP.
alertmanagers: []

# Labels of every alert that is sent, which tell this cluster from others: {cluster: plant-3}
externalLabels: {}

# What is older than time is deleted, and the oldest beyond size. Keep size a quarter below the claim.
retention: {time: 15d, size: 3GB}

# An empty class is the default StorageClass.
claim: {size: 4Gi, class: ""}

resources:
  requests: {cpu: 50m, memory: 256Mi}
  limits: {memory: 1Gi}
