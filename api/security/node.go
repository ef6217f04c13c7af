package security

const (
	// NodeAnnotation is the annotation in which noded publishes its NodeReport, as JSON.
	NodeAnnotation = "tripod.dev/security"
	// PodPIDLimit is the CIS profile's default limit on the processes and threads of a pod.
	PodPIDLimit = 4096
)

// NodeReport describes the security settings of a running noded.
type NodeReport struct {
	Settings Settings `json:"settings"`
	// SeccompDefault and PodPidsLimit are the effective values of these keys of noded.yaml.
	SeccompDefault bool `json:"seccompDefault"`
	PodPidsLimit   int  `json:"podPidsLimit"`
	// Problem says why the node cannot apply the cluster's settings.
	Problem string `json:"problem,omitempty"`
	// HardeningBlocker says why a node with the legacy profile could not start pods after hardening.
	HardeningBlocker string `json:"hardeningBlocker,omitempty"`
}
