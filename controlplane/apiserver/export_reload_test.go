package apiserver

// ReloadedFile is a file of the operator with the path from which upstream reloads it.
type ReloadedFile struct {
	Source, Upstream string
	// Update does at once what the server does periodically.
	Update func() (changed bool, err error)
}

// ReloadedFiles returns the files that upstream gets as copies.
func (s *Server) ReloadedFiles() []ReloadedFile {
	o, encryption, authorization := s.options, encryptionCopy(s.settings), authorizationCopy(s.settings)
	return []ReloadedFile{
		{Source: encryption.source, Upstream: o.Etcd.EncryptionProviderConfigFilepath, Update: encryption.update},
		{Source: authorization.source, Upstream: o.Authorization.AuthorizationConfigurationFile, Update: authorization.update},
	}
}

// StaticManifestPlugins has the kind of each plugin's configuration.
var StaticManifestPlugins = map[string]string{
	"ValidatingAdmissionWebhook": "WebhookAdmissionConfiguration",
	"MutatingAdmissionWebhook":   "WebhookAdmissionConfiguration",
	"ValidatingAdmissionPolicy":  "ValidatingAdmissionPolicyConfiguration",
	"MutatingAdmissionPolicy":    "MutatingAdmissionPolicyConfiguration",
}

// StaticManifestEntry formats the entry of such a plugin from its name, that kind and its directory.
const StaticManifestEntry = "{name: %s, configuration: {apiVersion: apiserver.config.k8s.io/v1, kind: %s, staticManifestsDir: %s}}"
