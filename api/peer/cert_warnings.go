package peer

import (
	"time"

	"github.com/tripod-cluster/tripod/api/health"
)

// certificateWarnings returns the certificate and CA problems that `controld status` reports.
func (s Status) certificateWarnings(now time.Time) []health.Warning {
	var w []health.Warning
	if left := s.CertificatesExpire.Sub(now); !s.CertificatesExpire.IsZero() && left < 14*24*time.Hour {
		w = append(w, health.Newf(health.PeerCertificateExpiring, s.Name, "a certificate of this peer expires on %s and was not renewed: see `journalctl -u controld`", s.CertificatesExpire.Format(time.DateOnly)))
	}
	a := s.Authorities
	if !a.SiteCertificate.Ends.IsZero() {
		w = append(w, siteCAWarnings(a, now)...)
	} else if left := a.Ends.Sub(now); !a.Ends.IsZero() && left < 365*24*time.Hour {
		w = append(w, health.Newf(health.CAExpiring, "", "the CAs expire on %s and were not rotated automatically: run `controld certificates rotate`, which rotates them or reports what prevents it", a.Ends.Format(time.DateOnly)))
	}
	if a.Problem != "" {
		w = append(w, health.Newf(health.CABackupFailing, s.Name, "snapshots may not contain the CAs: %s", a.Problem))
	}
	// A peer that is not ready may not have loaded the recovery keys yet.
	if s.Ready && a.RecoveryKeys == 0 && a.Problem == "" {
		w = append(w, health.New(health.RecoveryKeyMissing, "", "recovery key: none; if all hosts are lost, a snapshot alone cannot restore the cluster: create a key with `controld recovery-key`"))
		if s.Security != nil && s.Security.Settings.Hardened() {
			w = append(w, health.New(health.SecretsUnrecoverable, "", "the Secrets in new snapshots cannot be decrypted if all peers are lost: run `controld recovery-key`"))
		}
	}
	return w
}

// siteCAWarnings returns the expiry warnings of a cluster under a site CA. They come early, because only the operator can
// renew the certificates, and an offline root may be used only a few times a year.
func siteCAWarnings(a AuthoritiesStatus, now time.Time) []health.Warning {
	const day = 24 * time.Hour
	var w []health.Warning
	c := a.SiteCertificate
	if notice := min(max(c.Ends.Sub(c.Starts)/3, 90*day), 365*day); c.Ends.Sub(now) < notice {
		verb := "expires"
		if now.After(c.Ends) {
			verb = "expired"
		}
		w = append(w, health.Newf(health.SiteCertificateExpiring, "", "the certificate %q of the site's chain %s on %s, and clients that trust only the site's root need it: get a new chain for `controld certificates csr --renew`, and install it with `controld certificates import`", c.Subject, verb, c.Ends.Format(time.DateOnly)))
	}
	if a.Ends.Sub(now) < 2*365*day {
		w = append(w, health.Newf(health.CAExpiring, "", "the CAs expire on %s, and a cluster under a site CA does not rotate them automatically: run `controld certificates csr`, and then `controld certificates import`", a.Ends.Format(time.DateOnly)))
	}
	return w
}
