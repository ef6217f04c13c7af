image: tripod.local/nginx:1
replicas: 2
text: The chart's own words.
