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
	if !a.SiteCertificate.Ends.IsZero() {
		w = append(w, siteCAWarnings(a, now)...)
	} else if left := a.Ends.Sub(now); !a.Ends.IsZero() && left < 365*24*time.Hour {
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

// siteCAWarnings returns the expiry warnings of a cluster under a site CA. They come early, because only the operator can
// renew the certificates, and an offline root may be used only a few times a year.
func siteCAWarnings(a peer.AuthoritiesStatus, now time.Time) []error {
	const day = 24 * time.Hour
	var w []error
	c := a.SiteCertificate
	if notice := min(max(c.Ends.Sub(c.Starts)/3, 90*day), 365*day); c.Ends.Sub(now) < notice {
		verb := "expires"
		if now.After(c.Ends) {
			verb = "expired"
		}
		w = append(w, fmt.Errorf("the certificate %q of the site's chain %s on %s, and clients that trust only the site's root need it: get a new chain for `controld certificates csr --renew`, and install it with `controld certificates import`", c.Subject, verb, c.Ends.Format(time.DateOnly)))
	}
	if a.Ends.Sub(now) < 2*365*day {
		w = append(w, fmt.Errorf("the CAs expire on %s, and a cluster under a site CA does not rotate them automatically: run `controld certificates csr`, and then `controld certificates import`", a.Ends.Format(time.DateOnly)))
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
