package peer

// These headers extend JoinRequest. They are not fields, because peers refuse unknown fields.
const (
	// JoinVersionHeader holds the JoinVersion of the joining controld. Only 0.2.0 reads it.
	JoinVersionHeader = "Tripod-Join-Version"
	// JoinKubernetesHeader holds the Kubernetes version of the joining controld.
	JoinKubernetesHeader = "Tripod-Join-Kubernetes"
	// JoinDryRunHeader is "true" if the host only asks whether it could join. It gets no keys and uses up no token.
	JoinDryRunHeader = "Tripod-Join-Dry-Run"
	// JoinNonceHeader holds a random secret that a host keeps until it has joined. A single-use token accepts only the
	// nonce that it was first used with.
	JoinNonceHeader = "Tripod-Join-Nonce"
)

// JoinVersion is the version of the join protocol that this release uses, and that a hardened cluster of 0.2.0 requires.
const JoinVersion = 2
