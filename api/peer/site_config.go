package peer

import "github.com/tripod-cluster/tripod/api/snapshotapi"

// HowToSet completes the advice to change a key of SiteConfig, as in "set backupKeep " + HowToSet.
const HowToSet = "in controld.yaml on one peer, and run `systemctl reload controld`"

// SiteConfig has the keys of controld.yaml that have one value for the whole site.
//
// A change of a key with the tag apply:"live" takes effect while controld runs. Any other change restarts the peers. The
// tag file marks the path of a file that travels with the setting, and names its kind (see package siteconfig).
type SiteConfig struct {
	// AuditPolicy is a file with an audit.k8s.io/v1 Policy, in place of the built-in
	// one, and AuditWebhook a kubeconfig of a server that gets the events too.
	AuditPolicy  string `json:"auditPolicy,omitempty" file:"yaml"`
	AuditWebhook string `json:"auditWebhook,omitempty" file:"kubeconfig"`
	// FeatureGates switches Kubernetes' features, by name, for the whole process.
	FeatureGates map[string]bool `json:"featureGates,omitempty"`
	// RuntimeConfig switches versions of the API: GROUP/VERSION or api/all, api/ga,
	// api/beta, api/alpha.
	RuntimeConfig map[string]bool `json:"runtimeConfig,omitempty"`
	// AuthenticationConfig is a file with an AuthenticationConfiguration,
	// AuthenticationWebhook a kubeconfig of a server that answers TokenReviews.
	AuthenticationConfig  string `json:"authenticationConfig,omitempty" file:"authentication"`
	AuthenticationWebhook string `json:"authenticationWebhook,omitempty" file:"kubeconfig"`
	// AuthorizationConfig is a file with an AuthorizationConfiguration, in place of
	// the authorizers Node and RBAC, which it has to name.
	AuthorizationConfig string `json:"authorizationConfig,omitempty" file:"authorization"`
	// EnableAdmissionPlugins and DisableAdmissionPlugins are names beside those that
	// are on by default; AdmissionConfig is a file with an AdmissionConfiguration.
	EnableAdmissionPlugins  []string `json:"enableAdmissionPlugins,omitempty"`
	DisableAdmissionPlugins []string `json:"disableAdmissionPlugins,omitempty"`
	AdmissionConfig         string   `json:"admissionConfig,omitempty" file:"admission"`
	// MaxRequestsInFlight and MaxMutatingRequestsInFlight add up to how many requests
	// a peer serves at once; priority and fairness divides them.
	MaxRequestsInFlight         int `json:"maxRequestsInFlight,omitempty"`
	MaxMutatingRequestsInFlight int `json:"maxMutatingRequestsInFlight,omitempty"`
	// ElectionTimeout is how long a failed leader may be silent before it is replaced. A busy leader gets more time.
	ElectionTimeout Duration `json:"electionTimeout,omitempty"`
	// NodeMonitorGracePeriod is how long a node may be silent before it counts as
	// unreachable.
	NodeMonitorGracePeriod Duration `json:"nodeMonitorGracePeriod,omitempty"`
	// PodEvictionWait is how long the pods of an unreachable or not ready node stay
	// bound to it when they say nothing else by a toleration.
	PodEvictionWait Duration `json:"podEvictionWait,omitempty"`
	// Workers sets how many workers a controller has, by its name.
	Workers map[string]int `json:"workers,omitempty"`
	// ControllerQPS is how many requests a second each controller makes at most, and
	// ControllerBurst how many at once; 0 for no limit but the API server's own.
	ControllerQPS   float32 `json:"controllerQPS,omitempty"`
	ControllerBurst int     `json:"controllerBurst,omitempty"`
	// SchedulerConfig is the path of a KubeSchedulerConfiguration; empty: the
	// defaults.
	SchedulerConfig string `json:"schedulerConfig,omitempty" file:"scheduler"`
	// SnapshotInterval is how often a snapshot of the store is taken; 0 for never.
	// SnapshotKeep of them are kept by each peer, and as many at each place
	// on another machine.
	SnapshotInterval Duration              `json:"snapshotInterval,omitempty" apply:"live"`
	SnapshotKeep     int                   `json:"snapshotKeep,omitempty" apply:"live"`
	SnapshotS3       snapshotapi.S3Config  `json:"snapshotS3,omitzero" apply:"live"`
	SnapshotSSH      snapshotapi.SSHConfig `json:"snapshotSSH,omitzero" apply:"live"`
	// At most one of BackupS3, BackupSSH and BackupDirectory is the destination of backup sets.
	BackupS3        snapshotapi.S3Config  `json:"backupS3,omitzero" apply:"live"`
	BackupSSH       snapshotapi.SSHConfig `json:"backupSSH,omitzero" apply:"live"`
	BackupDirectory BackupDirectory       `json:"backupDirectory,omitzero" apply:"live"`
	// Backups start at BackupTime, in UTC, and at multiples of BackupInterval from it. An interval of 0 means never.
	BackupInterval       Duration `json:"backupInterval,omitempty" apply:"live"`
	BackupTime           string   `json:"backupTime,omitempty" apply:"live"`
	BackupKeep           int      `json:"backupKeep,omitempty" apply:"live"`
	BackupVerifyInterval Duration `json:"backupVerifyInterval,omitempty" apply:"live"`
	BackupFreezeTimeout  Duration `json:"backupFreezeTimeout,omitempty" apply:"live"`
	BackupMiBPerSecond   int      `json:"backupMiBPerSecond,omitempty" apply:"live"`
	// SupplyKeep is how long the supply keeps what is of no use; 0 for ever.
	SupplyKeep Duration `json:"supplyKeep,omitempty" apply:"live"`
}

// Validate checks what can be checked without the files, whose paths must be absolute. An error begins with its key.
func (s SiteConfig) Validate() error {
	c := Default()
	c.SiteConfig = s
	return c.validate()
}
