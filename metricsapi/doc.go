// Package metricsapi is metrics.k8s.io: what nodes and pods use, for `kubectl top` and the autoscaler. Every peer serves it
// by itself, from the /metrics/resource of the nodes, and stores nothing.
//
// A node is read only when somebody asks for it or for one of its pods, and then at most every ten seconds, however many
// ask. A rate of processors lies between two readings, so the first answer after a minute of quiet takes a second.
//
// A node that does not answer within two seconds is left out, or told as it was up to a minute ago; it goes on being read,
// and no answer waits for it again until it has been in time. One that the cluster has given up is not read.
//
// This package has the resources; package apiserver puts them into the API, and takes them out while another server has
// the group.
package metricsapi
