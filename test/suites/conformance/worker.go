package main

import (
	"errors"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// makeWorkerNode takes the control-plane role off one node until undo is called. Every fleet host is a peer, and upstream's
// tests of externalTrafficPolicy: Local fail in a cluster that has no node without that role.
func makeWorkerNode(c testbed.Cluster) (undo func() error, err error) {
	const annotation = "tripod.dev/control-plane-role"
	node := "node/" + c.Host(testbed.Hosts)
	undo = func() error {
		_, err := c.Kubectl("annotate", node, annotation+"-")
		return err
	}
	if _, err := c.Kubectl("annotate", "--overwrite", node, annotation+"=false"); err != nil {
		return nil, err
	}
	// The leader would remove the label too, but a test could start first.
	if _, err := c.Kubectl("label", node, "node-role.kubernetes.io/control-plane-"); err != nil {
		return nil, errors.Join(err, undo())
	}
	return undo, nil
}
