package controllers

import "github.com/tripod-cluster/tripod/controllers/csr"

// ControlPlane describes the names and addresses of the API, for the CSR approver.
type ControlPlane = csr.ControlPlane

// ControlPlanePeer is one peer of a ControlPlane.
type ControlPlanePeer = csr.Peer
