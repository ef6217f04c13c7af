// Package requirements tests a cluster of five peers that are also nodes: the loss of two peers, the control-plane role
// label, standalone schedulers, the packing profile, the scheduling latency alert, and the HPA on custom and external
// metrics. Run it with `make suite NAME=requirements`, which boots a separate fleet.
package requirements
