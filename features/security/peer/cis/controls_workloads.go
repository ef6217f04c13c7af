package cis

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	fixBaseline   = "Label the namespaces that need no exception with " + enforceLabel + "=baseline."
	fixRestricted = "Label the namespaces that need no exception with " + enforceLabel + "=restricted."
)

// workloadControls is sections 5.2 to 5.6.
var workloadControls = []control{
	{"5.2.1", manual, "Admission control restricts pods", onPeers(podAdmissionActive),
		"Check that disableAdmissionPlugins and admissionConfig in `controld config` leave PodSecurity in effect."},
	{"5.2.2", manual, "Few namespaces admit privileged containers", enforcesLevel(levelBaseline), fixBaseline},
	{"5.2.3", manual, "Few namespaces admit pods with hostPID", enforcesLevel(levelBaseline), fixBaseline},
	{"5.2.4", manual, "Few namespaces admit pods with hostIPC", enforcesLevel(levelBaseline), fixBaseline},
	{"5.2.5", manual, "Few namespaces admit pods with hostNetwork", enforcesLevel(levelBaseline), fixBaseline},
	{"5.2.6", manual, "Few namespaces admit containers that can gain privileges", enforcesLevel(levelRestricted), fixRestricted},
	{"5.2.7", manual, "Few namespaces admit containers that run as root", enforcesLevel(levelRestricted), fixRestricted},
	{"5.2.8", manual, "Few namespaces admit containers that keep NET_RAW", enforcesLevel(levelRestricted), fixRestricted},
	{"5.2.9", manual, "Few namespaces admit containers that keep capabilities", enforcesLevel(levelRestricted), fixRestricted},
	{"5.2.10", manual, "Few namespaces admit Windows HostProcess containers", noCounterpart("noded runs only on Linux"), ""},
	{"5.2.11", manual, "Few namespaces admit hostPath volumes", enforcesLevel(levelBaseline), fixBaseline},
	{"5.2.12", manual, "Few namespaces admit host ports", enforcesLevel(levelBaseline), fixBaseline},
	{"5.3.1", manual, "The pod network enforces NetworkPolicies", onNodes(networkPoliciesEnforced),
		"Set network.policies to auto in noded.yaml and check `noded status`, or use a CNI plugin that enforces policies."},
	{"5.3.2", manual, "Every namespace has a NetworkPolicy", onCluster(namespacesWithoutPolicies),
		"Add a NetworkPolicy to each listed namespace, unless a ClusterNetworkPolicy covers it."},
	{"5.4.1", manual, "Pods read Secrets from files", onCluster(secretInEnvironment.review),
		"Mount the Secrets as volumes."},
	{"5.4.2", manual, "The site has considered an external secret store", onPeers(externalSecretStore),
		"If the site requires it, use a secret store's CSI driver or a KMS provider in encryptionConfig."},
	{"5.5.1", manual, "Admission control checks where images come from", optionalPlugin("ImagePolicyWebhook", "signed bundles or another admission policy are enough"),
		fixEnablePlugin + " The plugin needs a backend in the admissionConfig file."},
	{"5.6.1", manual, "Namespaces separate teams and applications", onCluster(namespaceBoundaries),
		"Create a namespace for each team or application."},
	{"5.6.2", manual, "Pods run with a seccomp profile", onCluster(noSeccompProfile.review),
		"Set seccompProfile.type to RuntimeDefault in the pods' securityContext, and avoid privileged containers."},
	{"5.6.3", manual, "Pods set a security context", onCluster(noSecurityContext.review),
		"Set securityContext in each container."},
	{"5.6.4", manual, "The default namespace has no workloads", onCluster(defaultNamespaceUse),
		"Move the listed objects to other namespaces."},
}

func podAdmissionActive(p *PeerState) finding {
	var admitted, unknown []string
	enforced := false
	for _, a := range p.PodAdmission {
		switch {
		case a.Level == "":
			unknown = append(unknown, a.Namespace+": "+a.Error)
		case a.Level != levelPrivileged:
			enforced = true
		case !a.Exempt:
			admitted = append(admitted, a.Namespace)
		}
	}
	switch {
	case len(admitted) > 0:
		return fail("these namespaces admitted the dry run of a privileged pod, and have no label that allows it", admitted...)
	case len(unknown) > 0:
		return review("the dry run of a privileged pod failed for a reason other than Pod Security", unknown...)
	case !enforced:
		return fail("no namespace refused the dry run of a privileged pod")
	}
	return pass("Pod Security refused the dry run of a privileged pod in every namespace, apart from kube-system and those labelled privileged")
}

// enforcesLevel checks a pod feature that Pod Security forbids at the given level and above.
func enforcesLevel(level string) check {
	return onPeers(func(p *PeerState) finding {
		var items []string
		for _, a := range p.PodAdmission {
			if a.Level != level && a.Level != levelRestricted {
				items = append(items, a.Namespace+": "+cmp.Or(a.Level, "unknown level"))
			}
		}
		return reviewIfAny("namespaces that enforce less than the Pod Security level "+level, items)
	})
}

func networkPoliciesEnforced(n *nodeState) finding {
	switch {
	case !n.EnforcesNetworkPolicies:
		return review("noded leaves network policies to another program; confirm that it enforces them")
	case n.NetworkPolicyProblem != "":
		return fail(n.NetworkPolicyProblem)
	}
	return pass("noded enforces network policies and reports no problem with them")
}

func namespacesWithoutPolicies(c *clusterState) finding {
	covered := map[string]bool{}
	for _, policy := range c.networkPolicies {
		covered[policy.Namespace] = true
	}
	return reviewIfAny("namespaces without a NetworkPolicy", slices.DeleteFunc(c.namespaceNames(), func(name string) bool { return covered[name] }))
}

func (c *clusterState) namespaceNames() (names []string) {
	for _, ns := range c.namespaces {
		names = append(names, ns.Name)
	}
	return names
}

// podProperty is something that a control looks for in whole pods. It completes the phrase "pods that".
type podProperty string

const (
	mountedToken        podProperty = "mount a ServiceAccount token"
	secretInEnvironment podProperty = "have Secrets in environment variables"
	noSeccompProfile    podProperty = "are privileged or ask for no seccomp profile"
	noSecurityContext   podProperty = "have a container without a security context"
)

// classifyPods checks all properties together, so that each pod is decoded once.
func (c *clusterState) classifyPods() map[podProperty][]string {
	predicates := map[podProperty]func(*corev1.Pod) bool{
		mountedToken: c.mountsToken, secretInEnvironment: hasSecretInEnvironment,
		noSeccompProfile: lacksSeccompProfile, noSecurityContext: lacksSecurityContext,
	}
	items := map[podProperty][]string{}
	for _, row := range c.pods {
		pod, item := row.Pod(), "Pod "+row.String()
		for property, matches := range predicates {
			if matches(pod) {
				items[property] = append(items[property], item)
			}
		}
	}
	return items
}

func (p podProperty) review(c *clusterState) finding {
	if c.podsByProperty == nil {
		c.podsByProperty = c.classifyPods()
	}
	return reviewIfAny("pods that "+string(p), slices.Clone(c.podsByProperty[p]))
}

func anyContainer(pod *corev1.Pod, matches func(corev1.Container) bool) bool {
	return slices.ContainsFunc(pod.Spec.Containers, matches) || slices.ContainsFunc(pod.Spec.InitContainers, matches) ||
		slices.ContainsFunc(pod.Spec.EphemeralContainers, func(c corev1.EphemeralContainer) bool { return matches(corev1.Container(c.EphemeralContainerCommon)) })
}

func hasSecretInEnvironment(pod *corev1.Pod) bool {
	return anyContainer(pod, func(c corev1.Container) bool {
		return slices.ContainsFunc(c.EnvFrom, func(e corev1.EnvFromSource) bool { return e.SecretRef != nil }) ||
			slices.ContainsFunc(c.Env, func(e corev1.EnvVar) bool { return e.ValueFrom != nil && e.ValueFrom.SecretKeyRef != nil })
	})
}

func lacksSecurityContext(pod *corev1.Pod) bool {
	return anyContainer(pod, func(c corev1.Container) bool {
		return c.SecurityContext == nil || *c.SecurityContext == corev1.SecurityContext{}
	})
}

func externalSecretStore(p *PeerState) finding {
	return review("decide whether these Secrets may stay in the cluster's store", storedSecretCounts(p)...)
}

func namespaceBoundaries(c *clusterState) finding {
	return review("confirm that these namespaces match the site's teams and applications", c.namespaceNames()...)
}

// lacksSeccompProfile ignores the node's default profile, which a container lacks if it started before the default was set.
func lacksSeccompProfile(pod *corev1.Pod) bool {
	return anyContainer(pod, func(c corev1.Container) bool {
		own := cmp.Or(c.SecurityContext, &corev1.SecurityContext{})
		profile := cmp.Or(own.SeccompProfile, cmp.Or(pod.Spec.SecurityContext, &corev1.PodSecurityContext{}).SeccompProfile)
		return profile == nil || profile.Type == corev1.SeccompProfileTypeUnconfined || own.Privileged != nil && *own.Privileged
	})
}

func defaultNamespaceUse(c *clusterState) finding {
	var items []string
	for _, pod := range c.pods {
		if pod.Namespace == metav1.NamespaceDefault {
			items = append(items, "Pod "+pod.String())
		}
	}
	for _, s := range c.services {
		if s.Namespace == metav1.NamespaceDefault && s.Name != "kubernetes" {
			items = append(items, "Service default/"+s.Name)
		}
	}
	return reviewIfAny("pods or added Services in the default namespace", items)
}
