// Package dra gives pods the devices of their ResourceClaims: the node's side of
// Kubernetes' dynamic resource allocation.
//
// The scheduler has allocated devices to a claim, and reserved the claim for a pod. Before
// the pod's first container starts, each driver of these devices prepares the claim on this
// node, and answers with names of the Container Device Interface, which containers get.
// When the last pod of a claim has ended, the drivers take it back.
//
// What is asked of a driver is on disk before it is asked (record.go), and drivers may be
// asked twice: whoever dies in the middle, the next try goes on. What a driver prepared
// counts until the host boots again, and until then needs neither the API nor the driver.
//
// It reads ResourceClaims, and deletes this node's ResourceSlices of drivers that have
// gone (slices.go).
package dra
