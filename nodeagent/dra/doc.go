// Package dra implements the node side of dynamic resource allocation (DRA), which gives pods the devices of their
// ResourceClaims.
//
// The scheduler allocates devices to a claim and reserves the claim for a pod. Before the pod's first container starts,
// each driver prepares the claim on this node and returns Container Device Interface (CDI) device names for the
// containers. The drivers unprepare the claim after its last pod has terminated.
//
// Each claim is checkpointed before a driver is called (record.go), and driver calls are idempotent, so a retry
// recovers from a crash of either side. A claim stays prepared until the host reboots, and until then needs neither the
// API nor the driver.
//
// The package reads ResourceClaims, and deletes this node's ResourceSlices when their driver is gone (slices.go).
package dra
