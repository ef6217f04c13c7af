package cis

import (
	"strings"

	"github.com/tripod-cluster/tripod/api/peer"
)

const (
	fixOIDC        = "Let people sign in through OIDC: set authenticationConfig " + peer.HowToSet + "."
	fixAuditPolicy = "Turn the audit log on. Set auditPolicy to a corrected file " + peer.HowToSet + ". For the built-in policy, set it to \"\" and run `controld harden --profile cis`."
)

// authenticationAndAuditControls is section 3.
var authenticationAndAuditControls = []control{
	{"3.1.1", manual, "People do not sign in with client certificates", onPeers(identityProviders), fixOIDC},
	{"3.1.2", manual, "People do not sign in with ServiceAccount tokens", onCluster(longLivedTokens), fixOIDC},
	{"3.1.3", manual, "People do not sign in with bootstrap tokens", onCluster(bootstrapTokens),
		"Use join tokens only to add hosts, and delete their Secrets afterwards."},
	{"3.2.1", manual, "An audit policy is in effect", onPeers(auditPolicyLoaded), fixAuditPolicy},
	{"3.2.2", manual, "The audit policy records sensitive requests", onPeers(auditPolicyCoverage), fixAuditPolicy},
}

func identityProviders(p *PeerState) finding {
	if len(p.Options.IdentityProviders) == 0 {
		return review("no identity provider is configured, so people can use only certificates and tokens")
	}
	return review("confirm that people use these identity providers", p.Options.IdentityProviders...)
}

func longLivedTokens(c *clusterState) finding {
	if len(c.tokenSecrets) == 0 {
		return review("no Secret holds a long-lived token; confirm that people do not use `kubectl create token`")
	}
	return review("confirm that only programs use the long-lived tokens in these Secrets", c.tokenSecrets...)
}

func bootstrapTokens(c *clusterState) finding {
	return reviewIfAny("bootstrap token Secrets", c.bootstrapTokens)
}

func auditPolicyLoaded(p *PeerState) finding {
	for _, level := range p.Options.AuditLevels {
		if level != "None" {
			return pass("the API server has loaded a policy that records requests")
		}
	}
	return fail("auditing is off, or its policy records none of the sampled requests")
}

func auditPolicyCoverage(p *PeerState) finding {
	if len(p.Options.AuditLevels) == 0 {
		return fail("auditing is off")
	}
	var problems []string
	for request, level := range p.Options.AuditLevels {
		_, resource, _ := strings.Cut(request, " ")
		resource, _, _ = strings.Cut(resource, " in ")
		confidential := resource == "secrets" || resource == "configmaps" || resource == "tokenreviews"
		if level == "None" {
			problems = append(problems, request+" is not recorded")
		} else if confidential && level != "Metadata" {
			problems = append(problems, request+" is recorded with its confidential body")
		}
	}
	if len(problems) > 0 {
		return fail("the loaded policy records too little or too much", problems...)
	}
	return pass("the loaded policy records access to Secrets, ConfigMaps and TokenReviews, workload changes, and streams into pods")
}
