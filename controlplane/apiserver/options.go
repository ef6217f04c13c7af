package apiserver

import (
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/pflag"
	"k8s.io/apiserver/pkg/admission"
	encryptioncontroller "k8s.io/apiserver/pkg/server/options/encryptionconfig/controller"
	cliflag "k8s.io/component-base/cli/flag"
	"k8s.io/component-base/featuregate"
	"k8s.io/kubernetes/cmd/kube-apiserver/app/options"
	"k8s.io/kubernetes/plugin/pkg/admission/defaulttolerationseconds"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/clientcert"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/configfiles"
)

// The time a stopping server gives to its clients. Their sum, with the two
// seconds that upstream waits for connections to close, stays below stopLimit.
const (
	shutdownDelay      = time.Second
	watchDrain         = 3 * time.Second
	stopLimit          = 10 * time.Second
	etcdEndpointScheme = "unix://"
)

// gates are set before the operator's own. The mixed-version proxy is unnecessary, because all peers emulate one version.
// While they restart with the next one, Config.DefersWrite keeps its new resources empty.
const gates = "UnknownVersionInteroperabilityProxy=false"

// buildOptions fills kube-apiserver's options. What is not set here has
// upstream's default.
func buildOptions(s *settings) (*options.ServerRunOptions, error) {
	files, err := writeRuntimeFiles(s)
	if err != nil {
		return nil, err
	}
	if err := setEvictionWait(s.PodEvictionWait); err != nil {
		return nil, err
	}
	if err := emulate(s.EmulatedVersion); err != nil {
		return nil, err
	}
	var postponed []string
	if s.Options, postponed = s.forVersion(s.EmulatedVersion); len(postponed) > 0 {
		slog.Warn("some settings take effect only after `controld upgrade finish`", "settings", postponed)
	}
	o := options.NewServerRunOptions()

	o.GenericServerRunOptions.AdvertiseAddress = s.advertise
	o.GenericServerRunOptions.ExternalHost = s.AdvertiseAddress
	o.GenericServerRunOptions.ShutdownDelayDuration = shutdownDelay
	o.GenericServerRunOptions.ShutdownSendRetryAfter = true
	o.GenericServerRunOptions.ShutdownWatchTerminationGracePeriod = watchDrain
	o.SecureServing.BindAddress = s.bind
	o.SecureServing.BindPort = s.Port
	o.SecureServing.PermitPortSharing = s.Also != nil
	o.SecureServing.ServerCert.CertKey.CertFile = s.PKI.APIServer().Cert
	o.SecureServing.ServerCert.CertKey.KeyFile = s.PKI.APIServer().Key
	o.SecureServing.SNICertKeys = []cliflag.NamedCertKey{{CertFile: s.PKI.APIServerSNI().Cert, KeyFile: s.PKI.APIServerSNI().Key}}

	o.Etcd.StorageConfig.Transport.ServerList = []string{etcdEndpointScheme + s.EtcdSocket}
	o.Etcd.StorageConfig.CompactionInterval = 0 // done by the backend
	o.Etcd.SkipHealthEndpoints = true           // readyz asks the store itself
	o.Etcd.EncryptionProviderConfigFilepath = files.encryption
	o.Etcd.EncryptionProviderConfigAutomaticReload = s.EncryptionConfig != ""
	encryptioncontroller.EncryptionConfigFileChangePollDuration = s.ReloadInterval / 2

	o.Authentication.AuthenticationConfigFile = files.authentication
	o.Authentication.WebHook.ConfigFile = s.AuthenticationWebhook
	o.Authentication.WebHook.Version = "v1"
	o.Authentication.BootstrapToken.Enable = true
	o.Authentication.ClientCert.ClientCA = s.PKI.CACert()
	o.Authentication.RequestHeader.ClientCAFile = s.PKI.FrontProxyCACert()
	o.Authentication.RequestHeader.AllowedNames = []string{"front-proxy-client"}
	o.Authentication.RequestHeader.UsernameHeaders = []string{clientcert.UserHeader}
	o.Authentication.RequestHeader.UIDHeaders = []string{"X-Remote-Uid"}
	o.Authentication.RequestHeader.GroupHeaders = []string{"X-Remote-Group"}
	o.Authentication.RequestHeader.ExtraHeaderPrefixes = []string{"X-Remote-Extra-"}
	o.Authentication.ServiceAccounts.Issuers = []string{Issuer}
	// By the way of an external signer, as upstream reads files of keys once only.
	keys, err := NewAccountKeys(s.PKI, Issuer)
	if err != nil {
		return nil, err
	}
	o.Authentication.ServiceAccounts.ExternalPublicKeysGetter = keys
	o.ServiceAccountIssuer = keys
	if s.AuthorizationConfig != "" {
		o.Authorization.AuthorizationConfigurationFile = files.authorization
	} else {
		o.Authorization.Modes = []string{"Node", "RBAC"}
	}
	o.Admission.GenericAdmission.EnablePlugins = slices.Concat(ownPlugins, s.EnableAdmissionPlugins)
	o.Admission.GenericAdmission.DisablePlugins = s.DisableAdmissionPlugins
	o.Admission.GenericAdmission.ConfigFile = s.AdmissionConfig
	o.Admission.GenericAdmission.Plugins = configfiles.LimitStaticManifests(o.Admission.GenericAdmission.Plugins)
	if err := s.configurePodSecurity(o.Admission.GenericAdmission); err != nil {
		return nil, err
	}
	o.Admission.GenericAdmission.Decorators = append(o.Admission.GenericAdmission.Decorators, admission.DecoratorFunc(skippableAdmission))

	// Upstream's own where the operator says nothing.
	for _, l := range []struct {
		limit *int
		own   int
	}{
		{&o.GenericServerRunOptions.MaxRequestsInFlight, s.MaxRequestsInFlight},
		{&o.GenericServerRunOptions.MaxMutatingRequestsInFlight, s.MaxMutatingRequestsInFlight},
	} {
		if l.own != 0 {
			*l.limit = l.own
		}
	}
	if err := o.APIEnablement.RuntimeConfig.Set(assignments(s.RuntimeConfig)); err != nil {
		return nil, fmt.Errorf("runtime configuration: %w", err)
	}

	o.ProxyClientCertFile = s.PKI.FrontProxyClient().Cert
	o.ProxyClientKeyFile = s.PKI.FrontProxyClient().Key
	// Aggregated servers and webhooks are dialled at their pods: a peer's host
	// need not run noded, and then no ClusterIP works on it.
	o.EnableAggregatorRouting = true

	o.KubeletConfig.PreferredAddressTypes = []string{"InternalIP", "ExternalIP", "Hostname"}
	o.KubeletConfig.TLSClientConfig.CAFile = s.PKI.CACert()
	o.KubeletConfig.TLSClientConfig.CertFile = s.PKI.KubeletClient().Cert
	o.KubeletConfig.TLSClientConfig.KeyFile = s.PKI.KubeletClient().Key

	o.AllowPrivileged = true
	o.ServiceClusterIPRanges = s.serviceCIDR.String()
	o.ServiceNodePortRange = s.nodePorts

	if s.AuditLog != "" || s.AuditWebhook != "" {
		o.Audit.PolicyFile = files.auditPolicy
	}
	o.Audit.WebhookOptions.ConfigFile = s.AuditWebhook
	if s.AuditLog != "" {
		o.Audit.LogOptions.Path = s.AuditLog
		o.Audit.LogOptions.MaxSize = 100 // MB
		o.Audit.LogOptions.MaxBackups = 10
		o.Audit.LogOptions.MaxAge = 30 // days
		// A write does not wait for the log's disk.
		o.Audit.LogOptions.BatchOptions.Mode = "batch"
	}
	applySecurity(o, s.Security)
	return o, setGates(o, s.FeatureGates)
}

func setGates(o *options.ServerRunOptions, own map[string]bool) error {
	registry := o.GenericServerRunOptions.ComponentGlobalsRegistry
	gate, ok := registry.FeatureGateFor(o.GenericServerRunOptions.ComponentName).(featuregate.MutableVersionedFeatureGate)
	if !ok {
		return fmt.Errorf("feature gates of %s cannot be set", o.GenericServerRunOptions.ComponentName)
	}
	if err := gate.Set(gates); err != nil {
		return fmt.Errorf("feature gates %q: %w", gates, err)
	}
	if err := gate.SetFromMap(own); err != nil {
		return fmt.Errorf("feature gates: %w", err)
	}
	if err := registry.Set(); err != nil {
		return fmt.Errorf("feature gates: %w", err)
	}
	return nil
}

// setEvictionWait sets what the admission plugin adds to pods. Upstream keeps it in
// variables that only flags reach.
func setEvictionWait(wait *time.Duration) error {
	if wait == nil {
		return nil
	}
	fs := pflag.NewFlagSet("tolerations", pflag.ContinueOnError)
	defaulttolerationseconds.RegisterFlags(fs)
	seconds := strconv.FormatInt(int64(wait.Seconds()), 10)
	for _, name := range []string{"default-not-ready-toleration-seconds", "default-unreachable-toleration-seconds"} {
		if err := fs.Set(name, seconds); err != nil {
			return fmt.Errorf("set the default toleration period for unreachable nodes: %w", err)
		}
	}
	return nil
}
