package daemon

import (
	"slices"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/snapshotapi"
)

// restoreDrillConfig returns the configuration for a restore drill, without the settings that act on other machines.
//
// A drill restores a snapshot on a spare host to test the backup. The host holds production's objects and certificates,
// so it must not act on anything that they refer to. For the same reason its leader runs neither the scheduler nor the
// controllers. Only API users can still cause outgoing requests: pod logs and exec go to the nodes, and aggregated APIs
// to their Services.
func restoreDrillConfig(c peer.Config) peer.Config {
	c.SnapshotS3, c.SnapshotSSH = snapshotapi.S3Config{}, snapshotapi.SSHConfig{}
	c.AuditWebhook = ""
	c.NotifyMail, c.NotifyWebhook, c.NotifySyslog = peer.MailConfig{}, peer.WebhookConfig{}, peer.SyslogConfig{}
	for _, name := range []string{"MutatingAdmissionWebhook", "ValidatingAdmissionWebhook"} {
		c.EnableAdmissionPlugins = slices.DeleteFunc(slices.Clone(c.EnableAdmissionPlugins), func(s string) bool { return s == name })
		if !slices.Contains(c.DisableAdmissionPlugins, name) {
			c.DisableAdmissionPlugins = append(slices.Clone(c.DisableAdmissionPlugins), name)
		}
	}
	return c
}
