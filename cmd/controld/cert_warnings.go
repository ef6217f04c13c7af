package main

import (
	"fmt"
	"io"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/peer"
)

// certificateWarnings returns the certificate and CA problems that `controld status` reports.
func certificateWarnings(st peer.Status, now time.Time) []error {
	var w []error
	add := func(f string, a ...any) { w = append(w, fmt.Errorf(f, a...)) }
	if left := st.CertificatesExpire.Sub(now); !st.CertificatesExpire.IsZero() && left < 14*24*time.Hour {
		add("a certificate of this peer expires on %s and was not renewed: see `journalctl -u controld`", st.CertificatesExpire.Format(time.DateOnly))
	}
	a := st.Authorities
	if left := a.Ends.Sub(now); !a.Ends.IsZero() && left < 365*24*time.Hour {
		add("the CAs expire on %s and were not rotated automatically: run `controld certificates rotate`, which rotates them or reports what prevents it", a.Ends.Format(time.DateOnly))
	}
	if a.Problem != "" {
		add("snapshots may not contain the CAs: %s", a.Problem)
	}
	if err := adminKubeconfigWarning(now); err != nil {
		w = append(w, err)
	}
	return w
}

// printRecoveryKeyHint prints a hint if the cluster has no recovery key. This does not change the exit code, because a
// healthy cluster that an earlier version created has none.
func printRecoveryKeyHint(out io.Writer, a peer.AuthoritiesStatus) {
	if a.RecoveryKeys == 0 && a.Problem == "" {
		fmt.Fprintln(out, "recovery key: none; if all hosts are lost, a snapshot alone cannot restore the cluster: create a key with `controld recovery-key`")
	}
}
