package cis

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/evidence"
	"github.com/tripod-cluster/tripod/api/peer"
)

const (
	fixPackagedBuild = "No setting changes this. Reinstall the package on the host and restart its service."
	fixCertificates  = "Check `controld certificates` and the host's clock, then restart the service on the host."
	fixAuthorizers   = "Remove authorizers and role bindings that give every user access. Set authorizationConfig to a file that lists Node and RBAC " + peer.HowToSet + "."
	fixEnablePlugin  = "Add the plugin to enableAdmissionPlugins " + peer.HowToSet + "."
	fixKeepPlugin    = "Set disableAdmissionPlugins to a list without the plugin, or to [], " + peer.HowToSet + "."
	fixAuditLog      = "Set auditLog in controld.yaml to a file, or remove the key, and restart controld."
	fixEncryption    = "Run `controld harden` and check `controld encryption status`."
)

var noEtcdClient = noCounterpart("the API server and the store are one process, with no network connection between them")

// apiServerControls is section 1.2.
var apiServerControls = []control{
	{"1.2.1", manual, "The API refuses anonymous requests, apart from health checks", onPeers(anonymousOnlyForHealth),
		"Set authenticationConfig to a file without the anonymous section " + peer.HowToSet + "."},
	{"1.2.2", automated, "The API accepts no static tokens", onPeers(noTokenFile), fixPackagedBuild},
	{"1.2.3", manual, "Services cannot claim external IPs", optionalPlugin("DenyServiceExternalIPs", "Services need spec.externalIPs"),
		fixEnablePlugin},
	{"1.2.4", automated, "The API server authenticates to nodes with a certificate", onPeers(kubeletClientCertificate), fixCertificates},
	{"1.2.5", automated, "The API server verifies the certificates of nodes", onPeers(kubeletCA), fixCertificates},
	{"1.2.6", automated, "The API authorizes requests", onPeers(authorizesRequests), fixAuthorizers},
	{"1.2.7", automated, "The Node authorizer is in use", hasAuthorizer("Node"), fixAuthorizers},
	{"1.2.8", automated, "The RBAC authorizer is in use", hasAuthorizer("RBAC"), fixAuthorizers},
	{"1.2.9", manual, "The rate of Events is limited", optionalPlugin("EventRateLimit", "API Priority and Fairness is enough"),
		fixEnablePlugin + " The plugin needs limits in the admissionConfig file."},
	{"1.2.10", automated, "The AlwaysAdmit plugin is off", pluginState("AlwaysAdmit", false),
		"Set enableAdmissionPlugins to a list without the plugin, or to [], " + peer.HowToSet + "."},
	{"1.2.11", manual, "Pods must pull their images with their own credentials", optionalPlugin("AlwaysPullImages", "tenants may use each other's cached images"),
		fixEnablePlugin + " Images that were only imported on nodes then stop working."},
	{"1.2.12", automated, "The ServiceAccount plugin is on", pluginState("ServiceAccount", true), fixKeepPlugin},
	{"1.2.13", automated, "The NamespaceLifecycle plugin is on", pluginState("NamespaceLifecycle", true), fixKeepPlugin},
	{"1.2.14", automated, "The NodeRestriction plugin is on", pluginState("NodeRestriction", true), fixKeepPlugin},
	{"1.2.15", automated, "The API server cannot be profiled", onPeers(profilingOff), fixHarden},
	{"1.2.16", automated, "The API server writes an audit log", onPeers(writesAuditLog), fixAuditLog},
	{"1.2.17", automated, "Audit logs are kept for at least 30 days", auditLogLimit(30, "days", func(o evidence.APIServer) int { return o.AuditMaxAgeDays }),
		fixAuditLog},
	{"1.2.18", automated, "At least ten rotated audit logs are kept", auditLogLimit(10, "files", func(o evidence.APIServer) int { return o.AuditMaxBackups }),
		fixAuditLog},
	{"1.2.19", automated, "An audit log holds at least 100 MB before rotation", auditLogLimit(100, "MB", func(o evidence.APIServer) int { return o.AuditMaxSizeMB }),
		fixAuditLog},
	{"1.2.20", manual, "API requests have a time limit", onPeers(requestTimeout), fixPackagedBuild},
	{"1.2.21", automated, "Deleted ServiceAccount tokens stop working", onPeers(serviceAccountLookup), fixPackagedBuild},
	{"1.2.22", automated, "ServiceAccount tokens are verified with dedicated keys", onPeers(dedicatedTokenKeys), fixCertificates},
	{"1.2.23", automated, "The API server authenticates to etcd with a certificate", noEtcdClient, ""},
	{"1.2.24", automated, "The API is served over TLS", onPeers(servesTLS), fixCertificates},
	{"1.2.25", automated, "The API verifies client certificates", onPeers(func(p *PeerState) finding { return p.API.verifiesClients() }),
		fixCertificates},
	{"1.2.26", automated, "The API server verifies etcd's certificate", noEtcdClient, ""},
	{"1.2.27", manual, "Secrets are encrypted at rest", onPeers(secretsEncrypted), fixEncryption},
	{"1.2.28", manual, "Secrets are encrypted with a recommended provider", onPeers(recommendedProvider),
		"In a hardened cluster, run `controld encryption rotate` regularly. Alternatively, list aescbc, secretbox or kms first in an encryptionConfig file."},
	{"1.2.29", manual, "The API accepts only strong cipher suites", onPeers(func(p *PeerState) finding { return p.API.refusesWeakCiphers() }),
		fixHarden},
	{"1.2.30", automated, "The lifetime of pod tokens is not extended", onPeers(tokensNotExtended), fixHarden},
}

func (p httpsProbe) refusesAnonymous() finding {
	return passIf(p.Anonymous == http.StatusUnauthorized, "a request without credentials got HTTP %d", p.Anonymous)
}

func (p httpsProbe) refusesUnprivileged() finding {
	return passIf(p.Unprivileged == http.StatusForbidden, "a request by a user without roles got HTTP %d", p.Unprivileged)
}

func (p httpsProbe) verifiesClients() finding {
	authenticated := slices.Contains([]int{http.StatusOK, http.StatusForbidden, http.StatusNotFound}, p.Unprivileged)
	return passIf(authenticated && p.Untrusted == http.StatusUnauthorized,
		"a certificate of an unknown CA got HTTP %d, and one of the cluster CA without roles got HTTP %d", p.Untrusted, p.Unprivileged)
}

func (p httpsProbe) refusesWeakCiphers() finding {
	return p.StrongCiphers.finding("the server refused a handshake that offered only weak cipher suites")
}

func onOff(on bool) string {
	if on {
		return "on"
	}
	return "off"
}

func noTokenFile(p *PeerState) finding {
	return passIf(p.Options.TokenFile == "", "authentication by a token file is %s", onOff(p.Options.TokenFile != ""))
}

func kubeletClientCertificate(p *PeerState) finding {
	return p.KubeletClient.finding(p.Options.KubeletClientCert + " is valid and matches its key")
}

func kubeletCA(p *PeerState) finding {
	return p.KubeletCA.finding("nodes are verified with the CAs in " + p.Options.KubeletCA)
}

func authorizesRequests(p *PeerState) finding {
	if slices.Contains(p.Options.Authorizers, "AlwaysAllow") {
		return fail("the authorizers include AlwaysAllow")
	}
	return p.API.refusesUnprivileged()
}

func hasAuthorizer(name string) check {
	return onPeers(func(p *PeerState) finding {
		return passIf(slices.Contains(p.Options.Authorizers, name), "the authorizers are %s", strings.Join(p.Options.Authorizers, ", "))
	})
}

func pluginState(name string, want bool) check {
	return onPeers(func(p *PeerState) finding {
		on := slices.Contains(p.Options.AdmissionPlugins, name)
		return passIf(on == want, "the admission plugin %s is %s", name, onOff(on))
	})
}

// optionalPlugin checks an admission plugin that does not suit every site.
func optionalPlugin(name, question string) check {
	return onPeers(func(p *PeerState) finding {
		if slices.Contains(p.Options.AdmissionPlugins, name) {
			return pass("the admission plugin " + name + " is on")
		}
		return review("the admission plugin " + name + " is off; decide whether " + question)
	})
}

func profilingOff(p *PeerState) finding {
	return passIf(p.ProfilingStatus == http.StatusNotFound, "an administrator's request for controld's /debug/pprof/ got HTTP %d", p.ProfilingStatus)
}

func writesAuditLog(p *PeerState) finding {
	if p.Options.AuditLog == "" {
		return fail("the audit log is off")
	}
	if len(p.AuditLogFiles) == 0 || p.AuditLogFiles[0].Error != "" || !p.AuditLogFiles[0].Mode.IsRegular() {
		return fail("the audit log " + p.Options.AuditLog + " is missing or is not a regular file")
	}
	return pass("the audit log is " + p.Options.AuditLog)
}

func auditLogLimit(minimum int, unit string, limit func(evidence.APIServer) int) check {
	return onPeers(func(p *PeerState) finding {
		if p.Options.AuditLog == "" {
			return fail("the audit log is off")
		}
		return passIf(limit(p.Options) >= minimum, "the limit is %d %s", limit(p.Options), unit)
	})
}

func requestTimeout(p *PeerState) finding {
	return passIf(p.Options.RequestTimeout > 0, "the request timeout is %s", p.Options.RequestTimeout)
}

func serviceAccountLookup(p *PeerState) finding {
	return passIf(p.Options.ServiceAccountLookup, "the lookup of tokens in the store is %s", onOff(p.Options.ServiceAccountLookup))
}

func dedicatedTokenKeys(p *PeerState) finding {
	if containsKey(p.Options.TokenPublicKeys, p.ServingPublicKey) {
		return fail("the API's TLS key also verifies tokens")
	}
	return passIf(len(p.Options.TokenPublicKeys) > 0, "the number of token keys, which are separate from the TLS key, is %d", len(p.Options.TokenPublicKeys))
}

func servesTLS(p *PeerState) finding {
	return verification{OK: len(p.ServingPublicKey) > 0}.finding("the API port presented a valid certificate of the cluster CA")
}

func secretsEncrypted(p *PeerState) finding {
	if p.Options.SecretProvider == "" || p.Options.SecretProvider == evidence.Unencrypted {
		return fail("new Secrets are stored unencrypted", storedSecretCounts(p)...)
	}
	if p.StoredSecrets[evidence.Unencrypted] > 0 {
		return fail("the store still holds unencrypted Secrets", storedSecretCounts(p)...)
	}
	return pass("new Secrets and all stored Secrets are encrypted", storedSecretCounts(p)...)
}

func storedSecretCounts(p *PeerState) (counts []string) {
	for provider, count := range p.StoredSecrets {
		counts = append(counts, fmt.Sprintf("Secrets stored with the provider %s: %d", provider, count))
	}
	return counts
}

func recommendedProvider(p *PeerState) finding {
	provider := p.Options.SecretProvider
	if provider == "aesgcm" {
		return review("new Secrets use the provider aesgcm, which the benchmark does not list because its key needs regular rotation")
	}
	return passIf(slices.Contains([]string{"aescbc", "secretbox", "kms"}, provider), "new Secrets use the provider %s", provider)
}

func tokensNotExtended(p *PeerState) finding {
	return passIf(!p.Options.ExtendTokenExpiration, "the extension of pod tokens to one year is %s", onOff(p.Options.ExtendTokenExpiration))
}

func anonymousOnlyForHealth(p *PeerState) finding {
	others := slices.DeleteFunc(slices.Clone(p.Options.AnonymousPaths), func(path string) bool {
		endpoint, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
		return endpoint == "livez" || endpoint == "readyz" || endpoint == "healthz"
	})
	if len(others) > 0 {
		return fail("these paths accept requests without credentials", others...)
	}
	return p.API.refusesAnonymous()
}
