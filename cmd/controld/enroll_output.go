package main

import (
	"fmt"
	"io"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/membership/enroll"
)

// changeResult is what init, join and recovery-key print with -o json.
type changeResult struct {
	Changed    bool   `json:"changed"`
	Name       string `json:"name,omitempty"`
	Address    string `json:"address,omitempty"`
	Kubeconfig string `json:"kubeconfig,omitempty"`
	// RecoveryKey is set only if this run created a key and did not write it to a file.
	RecoveryKey string `json:"recoveryKey,omitempty"`
	// RecoveryKeyFile is set if that file exists and holds the cluster's current key.
	RecoveryKeyFile string `json:"recoveryKeyFile,omitempty"`
}

func newChangeResult(outcome enroll.Outcome) changeResult {
	return changeResult{Changed: outcome.Changed, Name: outcome.Identity.Name, Address: outcome.Identity.Address, Kubeconfig: peer.AdminKubeconfig}
}

// printRepeated reports an init or join on a host that was a peer before.
func printRepeated(w io.Writer, result changeResult) error {
	summary := "Nothing was changed."
	if result.Changed {
		summary = "The missing steps were completed."
	}
	_, err := fmt.Fprintf(w, "This host is already the peer %s of this cluster. %s\n", result.Name, summary)
	return err
}
