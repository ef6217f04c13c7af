package apiserver

import (
	"context"
	"crypto/x509"
	"fmt"
	"os"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/runtime/schema"
	apiserverv1 "k8s.io/apiserver/pkg/apis/apiserver/v1"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/authorization/authorizer"
	"k8s.io/apiserver/pkg/storage/value"

	"github.com/tripod-cluster/tripod/api/evidence"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
)

// EffectiveOptions returns the security options that the server runs with. The authentication and authorization
// files are read again, because the server reloads them.
func (s *Server) EffectiveOptions(ctx context.Context) (evidence.APIServer, error) {
	o := s.options
	log, kubelet, accounts := o.Audit.LogOptions, o.KubeletConfig.TLSClientConfig, o.Authentication.ServiceAccounts
	e := evidence.APIServer{
		TokenFile: o.Authentication.TokenFile.TokenFile, AdmissionPlugins: s.enabledAdmissionPlugins(), RequestTimeout: s.generic.RequestTimeout,
		KubeletClientCert: kubelet.CertFile, KubeletClientKey: kubelet.KeyFile, KubeletCA: kubelet.CAFile,
		AuditLog: log.Path, AuditMaxAgeDays: log.MaxAge, AuditMaxBackups: log.MaxBackups, AuditMaxSizeMB: log.MaxSize, AuditLevels: s.sampleAuditLevels(),
		ServiceAccountLookup: accounts.Lookup, ExtendTokenExpiration: accounts.ExtendExpiration, AnonymousPaths: s.anonymousPaths,
	}
	for _, key := range accounts.ExternalPublicKeysGetter.GetPublicKeys(ctx, "") {
		der, err := x509.MarshalPKIXPublicKey(key.PublicKey)
		if err != nil {
			return e, fmt.Errorf("encode a ServiceAccount public key: %w", err)
		}
		e.TokenPublicKeys = append(e.TokenPublicKeys, der)
	}
	authorization, err := o.Authorization.ToAuthorizationConfig(s.Informers())
	if err != nil {
		return e, fmt.Errorf("read the authorization configuration: %w", err)
	}
	for _, a := range authorization.AuthorizationConfiguration.Authorizers {
		e.Authorizers = append(e.Authorizers, string(a.Type))
	}
	if e.IdentityProviders, err = s.identityProviders(); err != nil {
		return e, fmt.Errorf("read the authentication configuration: %w", err)
	}
	e.SecretProvider, err = s.secretProvider(ctx)
	return e, err
}

func (s *Server) enabledAdmissionPlugins() []string {
	a := s.options.Admission.GenericAdmission
	return slices.DeleteFunc(slices.Clone(a.RecommendedPluginOrder), func(name string) bool {
		return !slices.Contains(a.EnablePlugins, name) && (a.DefaultOffPlugins.Has(name) || slices.Contains(a.DisablePlugins, name))
	})
}

func readAuthentication(path string) (config apiserverv1.AuthenticationConfiguration, err error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return config, err
	}
	err = yamlfile.Unmarshal(data, &config)
	return config, err
}

// readAnonymousPaths must be called at startup, because the server does not reload this part of the file.
func readAnonymousPaths(file string) (paths []string, err error) {
	config, err := readAuthentication(file)
	if err != nil {
		return nil, err
	}
	if config.Anonymous != nil {
		for _, condition := range config.Anonymous.Conditions {
			paths = append(paths, condition.Path)
		}
	}
	return paths, nil
}

func (s *Server) identityProviders() (providers []string, err error) {
	config, err := readAuthentication(s.options.Authentication.AuthenticationConfigFile)
	if err != nil {
		return nil, err
	}
	for _, jwt := range config.JWT {
		providers = append(providers, "JWT issuer "+jwt.Issuer.URL)
	}
	if path := s.options.Authentication.WebHook.ConfigFile; path != "" {
		providers = append(providers, "webhook "+path)
	}
	return providers, nil
}

// sampleAuditLevels evaluates the loaded audit policy for the requests that the CIS benchmark wants recorded.
func (s *Server) sampleAuditLevels() map[string]string {
	if s.generic.AuditBackend == nil || s.generic.AuditPolicyRuleEvaluator == nil {
		return nil
	}
	levels := map[string]string{}
	for _, sample := range []struct{ verbs, group, resources string }{
		{"get list create update patch delete", "", "secrets configmaps"},
		{"create", "authentication.k8s.io", "tokenreviews"},
		{"create update patch delete", "", "pods"},
		{"create update patch delete", "apps", "deployments"},
		{"get create", "", "pods/exec pods/portforward pods/proxy services/proxy"},
	} {
		for path := range strings.FieldsSeq(sample.resources) {
			request := authorizer.AttributesRecord{
				User:     &user.DefaultInfo{Name: "sample-user", Groups: []string{user.AllAuthenticated}},
				APIGroup: sample.group, APIVersion: "v1", ResourceRequest: true,
			}
			request.Resource, request.Subresource, _ = strings.Cut(path, "/")
			namespaces := []string{"default", "kube-system"}
			if path == "tokenreviews" {
				namespaces = []string{""}
			}
			for request.Verb = range strings.FieldsSeq(sample.verbs) {
				for _, request.Namespace = range namespaces {
					description := request.Verb + " " + path
					if request.Namespace != "" {
						description += " in " + request.Namespace
					}
					levels[description] = string(s.generic.AuditPolicyRuleEvaluator.EvaluatePolicyRule(request).Level)
				}
			}
		}
	}
	return levels
}

// secretProvider passes a sample through the storage transformer of Secrets. It stores nothing.
func (s *Server) secretProvider(ctx context.Context) (string, error) {
	options, err := s.generic.RESTOptionsGetter.GetRESTOptions(schema.GroupResource{Resource: "secrets"}, nil)
	if err != nil {
		return "", fmt.Errorf("look up the storage of Secrets: %w", err)
	}
	transformer := options.StorageConfig.Transformer
	if transformer == nil {
		return evidence.Unencrypted, nil
	}
	stored, err := transformer.TransformToStorage(ctx, []byte("sample"), value.DefaultContext("/registry/secrets/default/sample"))
	if err != nil {
		return "", fmt.Errorf("encrypt a sample Secret: %w", err)
	}
	return evidence.EncryptionProvider(stored), nil
}
