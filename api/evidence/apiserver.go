package evidence

import "time"

// APIServer holds the options that a running API server uses, including upstream's defaults.
type APIServer struct {
	TokenFile        string        `json:"tokenFile"`
	Authorizers      []string      `json:"authorizers"`
	AdmissionPlugins []string      `json:"admissionPlugins"`
	RequestTimeout   time.Duration `json:"requestTimeout"`
	// IdentityProviders lists the JWT issuers and the authentication webhook.
	IdentityProviders []string `json:"identityProviders"`
	// AnonymousPaths is empty if anonymous requests are accepted nowhere, or everywhere.
	AnonymousPaths []string `json:"anonymousPaths"`

	// These are the paths of the files for connections to nodes.
	KubeletClientCert string `json:"kubeletClientCert"`
	KubeletClientKey  string `json:"kubeletClientKey"`
	KubeletCA         string `json:"kubeletCA"`

	AuditLog        string `json:"auditLog"`
	AuditMaxAgeDays int    `json:"auditMaxAgeDays"`
	AuditMaxBackups int    `json:"auditMaxBackups"`
	AuditMaxSizeMB  int    `json:"auditMaxSizeMB"`
	// AuditLevels maps sample requests of a user, such as "get secrets in default", to the level at which the loaded policy
	// records them. It is empty if auditing is off.
	AuditLevels map[string]string `json:"auditLevels"`

	ServiceAccountLookup  bool `json:"serviceAccountLookup"`
	ExtendTokenExpiration bool `json:"extendTokenExpiration"`
	// TokenPublicKeys are the keys that verify ServiceAccount tokens, in PKIX DER form.
	TokenPublicKeys [][]byte `json:"tokenPublicKeys"`

	// SecretProvider is the EncryptionProvider of a sample value that the server has prepared for storage as a Secret.
	SecretProvider string `json:"secretProvider"`
}
