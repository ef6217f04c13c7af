package peer

import "github.com/tripod-cluster/tripod/api/snapshotapi"

// HowToSet completes the advice to change a key of SiteConfig, as in "set backupKeep " + HowToSet.
const HowToSet = "in controld.yaml on one peer, and run `systemctl reload controld`"

// SiteConfig has the keys of controld.yaml that have one value for the whole site.
//
// A change of a key with the tag apply:"live" takes effect while controld runs. Any other change restarts the peers. The
// tag file marks the path of a file that travels with the setting, and names its kind (see package siteconfig).
// The comments of the fields are the manual's descriptions of the keys.
type SiteConfig struct {
	// AuditPolicy is the path of an audit Policy for both the log file and the webhook. Empty uses the built-in policy.
	AuditPolicy string `json:"auditPolicy,omitempty" file:"yaml"`
	// AuditWebhook is the path of a kubeconfig for a server that also receives the audit events, in batches. Events that it
	// does not accept are dropped after several retries.
	AuditWebhook string `json:"auditWebhook,omitempty" file:"kubeconfig"`
	// FeatureGates has the Kubernetes feature gates by name. A setting that Tripod would not follow is refused.
	FeatureGates map[string]bool `json:"featureGates,omitempty"`
	// RuntimeConfig enables or disables API versions: `GROUP/VERSION`, `api/all`, `api/ga`, `api/beta` or `api/alpha`.
	RuntimeConfig map[string]bool `json:"runtimeConfig,omitempty"`
	// AuthenticationConfig is the path of an AuthenticationConfiguration, for OIDC and other JWT issuers. A change of the
	// file's contents needs no restart, except in its section `anonymous`.
	AuthenticationConfig string `json:"authenticationConfig,omitempty" file:"authentication"`
	// AuthenticationWebhook is the path of a kubeconfig for a server that answers TokenReviews.
	AuthenticationWebhook string `json:"authenticationWebhook,omitempty" file:"kubeconfig"`
	// LDAP is the LDAP server or Active Directory against which `kubectl tripod login` checks passwords.
	LDAP LDAPConfig `json:"ldap,omitzero" apply:"live"`
	// AuthorizationConfig is the path of an AuthorizationConfiguration, which must include Node and RBAC.
	AuthorizationConfig string `json:"authorizationConfig,omitempty" file:"authorization"`
	// EnableAdmissionPlugins has the admission plugins to enable in addition to the default ones.
	EnableAdmissionPlugins []string `json:"enableAdmissionPlugins,omitempty"`
	// DisableAdmissionPlugins has the default admission plugins to disable. NodeRestriction is always enabled.
	DisableAdmissionPlugins []string `json:"disableAdmissionPlugins,omitempty"`
	// AdmissionConfig is the path of an AdmissionConfiguration. Unless it sets a default Pod Security level, the profile adds its own.
	AdmissionConfig string `json:"admissionConfig,omitempty" file:"admission"`
	// MaxRequestsInFlight is a limit on a peer's concurrent requests, from 1 to 100000. API Priority and Fairness divides
	// the sum of this key and `maxMutatingRequestsInFlight`.
	MaxRequestsInFlight int `json:"maxRequestsInFlight,omitempty"`
	// MaxMutatingRequestsInFlight is the second part of the limit on concurrent requests, from 1 to 100000.
	MaxMutatingRequestsInFlight int `json:"maxMutatingRequestsInFlight,omitempty"`
	// ElectionTimeout is the time without heartbeats before the peers replace a failed leader, from `750ms` to `5s`. A
	// leader that may only be busy gets 5 s, or twice this value if that is longer.
	ElectionTimeout Duration `json:"electionTimeout,omitempty"`
	// NodeMonitorGracePeriod is how long a node may be silent before it is marked unreachable, from `2s` to `1h`.
	NodeMonitorGracePeriod Duration `json:"nodeMonitorGracePeriod,omitempty"`
	// PodEvictionWait is how long pods without their own toleration stay on a node that is unreachable or not ready, from
	// `0s` to `24h`, in whole seconds. The value is written into each pod when the pod is created.
	PodEvictionWait Duration `json:"podEvictionWait,omitempty"`
	// Workers sets how many objects a controller processes concurrently, from 1 to 1000, such as `{deployment: 10}`. The
	// names are those in `controld status`, without `controller/`.
	Workers map[string]int `json:"workers,omitempty"`
	// ControllerQPS is the most requests per second that each controller makes, up to 100000. `0` leaves only API Priority
	// and Fairness as the limit.
	ControllerQPS float32 `json:"controllerQPS,omitempty"`
	// ControllerBurst is the most requests that each controller makes in a burst. `0` uses twice `controllerQPS`.
	ControllerBurst int `json:"controllerBurst,omitempty"`
	// SchedulerConfig is the path of a KubeSchedulerConfiguration. Empty uses the defaults.
	SchedulerConfig string `json:"schedulerConfig,omitempty" file:"scheduler"`
	// NotifyMail is the mail server and the recipients to which the site sends its warnings.
	NotifyMail MailConfig `json:"notifyMail,omitzero" apply:"live"`
	// NotifyWebhook is an HTTP server to which the site posts its warnings as JSON.
	NotifyWebhook WebhookConfig `json:"notifyWebhook,omitzero" apply:"live"`
	// NotifySyslog is a syslog server to which the site sends its warnings.
	NotifySyslog SyslogConfig `json:"notifySyslog,omitzero" apply:"live"`
	// SnapshotInterval is the time between snapshots, from `1m` to `744h`. `0s` disables the schedule.
	SnapshotInterval Duration `json:"snapshotInterval,omitempty" apply:"live"`
	// SnapshotKeep is the number of scheduled snapshots to keep on each peer and at each destination, from 1 to 10000.
	SnapshotKeep int `json:"snapshotKeep,omitempty" apply:"live"`
	// SnapshotS3 is an S3 bucket to which the leader copies its snapshots.
	SnapshotS3 snapshotapi.S3Config `json:"snapshotS3,omitzero" apply:"live"`
	// SnapshotSSH is an SFTP server to which the leader copies its snapshots.
	SnapshotSSH snapshotapi.SSHConfig `json:"snapshotSSH,omitzero" apply:"live"`
	// BackupS3 is an S3 bucket for the backup sets. Setting one destination resets the other two.
	BackupS3 snapshotapi.S3Config `json:"backupS3,omitzero" apply:"live"`
	// BackupSSH is an SFTP server for the backup sets.
	BackupSSH snapshotapi.SSHConfig `json:"backupSSH,omitzero" apply:"live"`
	// BackupDirectory is a directory on one peer for the backup sets.
	BackupDirectory BackupDirectory `json:"backupDirectory,omitzero" apply:"live"`
	// BackupInterval is the time between backups, from `1m` to `744h`. `0s` disables the schedule.
	BackupInterval Duration `json:"backupInterval,omitempty" apply:"live"`
	// BackupTime is the time of day from which the intervals count, in UTC.
	BackupTime string `json:"backupTime,omitempty" apply:"live"`
	// BackupKeep is how many of the newest complete sets to keep, from 1 to 1000. This and the next three keys count
	// scheduled and manual sets separately.
	BackupKeep int `json:"backupKeep,omitempty" apply:"live"`
	// BackupKeepDaily is the number of days for which to keep one set each, from 0 to 1000.
	BackupKeepDaily int `json:"backupKeepDaily,omitempty" apply:"live"`
	// BackupKeepWeekly is the number of weeks for which to keep one set each, from 0 to 1000.
	BackupKeepWeekly int `json:"backupKeepWeekly,omitempty" apply:"live"`
	// BackupKeepMonthly is the number of months for which to keep one set each, from 0 to 1000.
	BackupKeepMonthly int `json:"backupKeepMonthly,omitempty" apply:"live"`
	// BackupVerifyInterval is the time between verifications of all sets, from `1m` to `744h`. `0s` disables them.
	BackupVerifyInterval Duration `json:"backupVerifyInterval,omitempty" apply:"live"`
	// BackupFreezeTimeout is the longest pause of a pod's writes, from `1s` to `10m`.
	BackupFreezeTimeout Duration `json:"backupFreezeTimeout,omitempty" apply:"live"`
	// BackupMiBPerSecond is the bandwidth limit for all backups, verifications and restores together. `0` means no limit.
	BackupMiBPerSecond int `json:"backupMiBPerSecond,omitempty" apply:"live"`
	// SupplyKeep is how long a superseded item of the supply must be unused before garbage collection may remove it to
	// free space, at least `1h`. `0s` turns garbage collection off.
	SupplyKeep Duration `json:"supplyKeep,omitempty" apply:"live"`
}

// Validate checks what can be checked without the files, whose paths must be absolute. An error begins with its key.
func (s SiteConfig) Validate() error {
	c := Default()
	c.SiteConfig = s
	return c.validate()
}
