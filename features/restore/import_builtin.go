package restore

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/distribution/reference"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
)

const (
	controlPlane  = "a control plane"
	clusterDNS    = "cluster DNS"
	loadBalancers = "load balancers"
	metricsAPI    = "the metrics API"
)

// component is a part of other clusters that Tripod replaces. Its workloads are recognized by their images, and most of
// its other objects by their connection to those workloads.
type component struct {
	replacement string
	// images are the ends of repository names, with "-" in place of "/", as mirrors write them. systemImages count only
	// in kube-system, because applications run them too.
	images, systemImages []string
	// products are values of the labels that name an application. They only lead to a warning.
	products []string
	// namespaces are imported only with --include.
	namespaces []string
	// groups are the API groups of its custom resources.
	groups []string
	// names are the patterns of its objects that no workload leads to, in a system namespace or cluster-wide.
	names []string
}

var builtInComponents = []component{{
	replacement: controlPlane,
	namespaces:  []string{metav1.NamespacePublic, "kube-node-lease"},
	groups:      []string{"k3s.cattle.io"},
	names: []string{
		"configmap/kubeadm-config", "configmap/kubelet-config", "configmap/kubelet-config-1.*", "configmap/cluster-info",
		"configmap/extension-apiserver-authentication", "configmap/kube-apiserver-legacy-service-account-token-tracking",
		"configmap/k3s-etcd-snapshots", "secret/kubeadm-certs", "secret/k3s-serving", "secret/*.node-password.k3s",
		"rolebinding/kube-proxy", "clusterrolebinding/kube-apiserver-kubelet-admin",
		"*rolebinding/k3s-cloud-controller-manager", "*rolebinding/k3s-cloud-controller-manager-auth*",
		"clusterrolebinding/clustercidrs-node",
		"validatingadmissionpolicy*/" + holdPolicyName,
	},
}, {
	replacement:  clusterDNS,
	images:       []string{"k8s-dns-node-cache"},
	systemImages: []string{"coredns", "k8s-dns-kube-dns"},
	products:     []string{"node-local-dns"},
	names: []string{
		"configmap/coredns", "configmap/coredns-custom", "configmap/node-local-dns", "configmap/kube-dns", "configmap/cluster-dns",
		"service/kube-dns",
	},
}, {
	replacement: "a Service proxy",
	images:      []string{"kube-proxy"},
	products:    []string{"kube-proxy"},
}, {
	replacement: metricsAPI,
	images:      []string{"metrics-server"},
	names:       []string{"clusterrole/system:aggregated-metrics-reader"},
}, {
	replacement: loadBalancers,
	images:      []string{"metallb-controller", "metallb-speaker", "klipper-lb", "kube-vip", "kube-vip-cloud-provider"},
	products:    []string{"metallb", "kube-vip"},
	namespaces:  []string{"metallb-system"},
	groups:      []string{"metallb.io"},
}, {
	replacement: "local volumes",
	images:      []string{"local-path-provisioner"},
	namespaces:  []string{"local-path-storage"},
}, {
	replacement: "upgrades",
	images:      []string{"system-upgrade-controller"},
	namespaces:  []string{"system-upgrade"},
	groups:      []string{"upgrade.cattle.io"},
}, {
	replacement: "a pod network",
	images: []string{
		"flannel", "kindnetd", "weave-kube", "kube-router", "antrea-agent-ubuntu", "antrea-controller-ubuntu",
		"calico-node", "calico-kube-controllers", "calico-typha", "calico-apiserver", "calico-csi", "tigera-operator",
		"cilium", "cilium-envoy", "cilium-operator", "cilium-operator-generic", "clustermesh-apiserver", "hubble-relay", "hubble-ui",
	},
	products:   []string{"flannel", "cilium", "cilium-agent", "calico-node", "weave-net", "kube-router"},
	namespaces: []string{"kube-flannel", "calico-system", "calico-apiserver", "tigera-operator", "cilium-secrets"},
	groups:     []string{"crd.projectcalico.org", "projectcalico.org", "operator.tigera.io", "cilium.io"},
}}

// componentStateKinds are the components' custom resources that hold their own state, or settings that the import
// converts. Any other kind holds a user's settings, whose loss needs a warning.
var componentStateKinds = []string{
	"Addon", "ETCDSnapshotFile", "Plan",
	"IPAddressPool", "L2Advertisement", "BGPAdvertisement", "Community", "ServiceL2Status", "ServiceBGPStatus", "ConfigurationState",
	"CiliumEndpoint", "CiliumEndpointSlice", "CiliumIdentity", "CiliumNode",
	"BlockAffinity", "ClusterInformation", "FelixConfiguration", "IPAMBlock", "IPAMConfig", "IPAMHandle", "IPPool",
	"KubeControllersConfiguration", "Tier", "Installation", "APIServer", "TigeraStatus",
}

// replacementOf names what Tripod has in place of the first component that matches, or returns "".
func replacementOf(matches func(component) bool) string {
	if i := slices.IndexFunc(builtInComponents, matches); i >= 0 {
		return builtInComponents[i].replacement
	}
	return ""
}

func isSystemNamespace(namespace string) bool {
	return namespace == metav1.NamespaceSystem || replacementOf(func(c component) bool { return slices.Contains(c.namespaces, namespace) }) != ""
}

// replacementByGroup recognizes a component's APIs and their objects.
func replacementByGroup(o *object) string {
	group := o.GroupVersionKind().Group
	if kind := refOf(o).Kind; kind == kindCRD || kind == kindAPIService {
		group = text(o, "spec", "group")
	}
	if refOf(o) == (Ref{kindAPIService, "v1beta1.metrics.k8s.io"}) {
		return metricsAPI
	}
	return replacementOf(func(c component) bool { return slices.Contains(c.groups, group) })
}

// replacementByImage recognizes a component's workload by its first container. An application may have the same image as a sidecar.
func replacementByImage(o *object) string {
	containers := items(podTemplate(o), "spec", "containers")
	if len(containers) == 0 {
		return ""
	}
	image, err := reference.ParseNormalizedNamed(text(&object{Object: containers[0]}, "image"))
	if err != nil {
		return ""
	}
	repository := "-" + strings.ReplaceAll(reference.Path(image), "/", "-")
	matches := func(end string) bool { return strings.HasSuffix(repository, "-"+end) }
	return replacementOf(func(c component) bool {
		return slices.ContainsFunc(c.images, matches) || o.GetNamespace() == metav1.NamespaceSystem && slices.ContainsFunc(c.systemImages, matches)
	})
}

func replacementByName(o *object) string {
	if o.GetNamespace() != "" && !isSystemNamespace(o.GetNamespace()) {
		return ""
	}
	name := strings.ToLower(o.GetKind()) + "/" + o.GetName()
	return replacementOf(func(c component) bool {
		return slices.ContainsFunc(c.names, func(pattern string) bool {
			matches, _ := path.Match(pattern, name) // The patterns are valid.
			return matches
		})
	})
}

// warnOfComponentLabel covers a component whose image has another name at this site.
func warnOfComponentLabel(s *Step) {
	for _, key := range []string{"app.kubernetes.io/name", "k8s-app", "app"} {
		product := s.saved.GetLabels()[key]
		if replacement := replacementOf(func(c component) bool { return slices.Contains(c.products, product) }); replacement != "" {
			s.warn("its label %s is %s, and Tripod has %s built in: if it is that add-on, leave it out with --exclude", key, product, replacement)
			return
		}
	}
}

// builtInObjects are the old cluster's objects that belong to a component.
type builtInObjects struct {
	replacement map[*object]string
	// workloads are the objects that were recognized by their image.
	workloads map[*object]bool
}

// isCertain reports whether an object stays behind even if an imported object refers to it.
func (b *builtInObjects) isCertain(o *object) bool {
	return b.workloads[o] || replacementByGroup(o) != ""
}

func (old oldCluster) findBuiltInObjects() *builtInObjects {
	b := &builtInObjects{replacement: map[*object]string{}, workloads: map[*object]bool{}}
	var all []*object
	for _, namespace := range slices.Sorted(maps.Keys(old)) {
		all = append(all, old[namespace].sortedObjects()...)
	}
	// A release belongs to a component only if all of its workloads do, because a chart can have others as parts.
	releases, isMixed := map[types.NamespacedName]string{}, map[types.NamespacedName]bool{}
	for _, o := range all {
		if replacement := replacementByImage(o); replacement != "" {
			b.replacement[o], b.workloads[o], releases[helmRelease(o)] = replacement, true, replacement
		} else if isWorkload(o) {
			isMixed[helmRelease(o)] = true
		}
	}
	for _, o := range all {
		b.mark(o, replacementByGroup(o))
		b.mark(o, replacementByName(o))
		// Only the records follow from the release, because a chart can also hold a site's own objects.
		if _, revision := helmRevision(o); revision > 0 && helmRelease(o).Name != "" && !isMixed[helmRelease(o)] {
			b.mark(o, releases[helmRelease(o)])
		}
		if b.workloads[o] {
			b.markReferences(old, o)
			b.markServices(old.in(o.GetNamespace()), o)
		}
	}
	for _, o := range all {
		if replacement := b.servedComponent(old, o); replacement != "" {
			b.mark(o, replacement)
			b.markReferences(old, o)
		}
	}
	return b
}

// mark leaves out the kinds that an application may share with a component, or whose data it may need.
func (b *builtInObjects) mark(o *object, replacement string) {
	if o == nil || replacement == "" || b.replacement[o] != "" || refOf(o) == (Ref{kindAccount, "default"}) {
		return
	}
	if !slices.Contains([]string{kindNamespace, kindClaim, kindVolume, kindStorageClass, kindPriorityClass}, refOf(o).Kind) {
		b.replacement[o] = replacement
	}
}

// markReferences marks what an object names in its own namespace. A ClusterRole may be one that others use too.
func (b *builtInObjects) markReferences(old oldCluster, o *object) {
	for _, key := range old.references(o) {
		if key.namespace != "" {
			b.mark(old.get(key.namespace, key.Kind, key.Name), b.replacement[o])
		}
	}
}

// markServices marks the Services and disruption budgets that select only the pods of components, and MetalLB's ConfigMap.
func (b *builtInObjects) markServices(namespace *State, workload *object) {
	for _, o := range slices.Concat(namespace.ofKind(kindService), namespace.ofKind(kindBudget)) {
		selector := selectorOf(o)
		if fields := section(o, "spec", "selector"); refOf(o).Kind == kindService && len(fields) > 0 {
			selector = parseSelector(map[string]any{"matchLabels": fields})
		}
		selects := func(w *object) bool { return isWorkload(w) && selector.Matches(labels.Set(podTemplate(w).GetLabels())) }
		if selects(workload) && !slices.ContainsFunc(namespace.sortedObjects(), func(w *object) bool { return !b.workloads[w] && selects(w) }) {
			b.mark(o, b.replacement[workload])
		}
	}
	for _, o := range namespace.ofKind(kindConfigMap) {
		if b.replacement[workload] == loadBalancers && isMetalLBConfig(o) {
			b.mark(o, loadBalancers)
		}
	}
}

// servedComponent returns the replacement of the component that has all subjects of a binding, or all Services of a
// webhook configuration or an APIService.
func (b *builtInObjects) servedComponent(old oldCluster, o *object) (replacement string) {
	var served []objectKey
	if isRoleBinding(o) && len(serviceAccountsOf(o)) == len(items(o, "subjects")) {
		served = serviceAccountsOf(o)
	}
	for _, service := range backends(o) {
		served = append(served, objectKey{service.Namespace, Ref{kindService, service.Name}})
	}
	for _, key := range served {
		if replacement = b.replacement[old.find(key)]; replacement == "" {
			return ""
		}
	}
	return replacement
}

// omitIfReplaced leaves out an object of a component, or one that only another distribution understands. It reports
// whether it did.
func (b *builtInObjects) omitIfReplaced(s *Step, o *object) bool {
	replacement, group := b.replacement[o], o.GroupVersionKind().Group
	isComponentAPI := replacementByGroup(o) != "" && !isKubernetesGroup(group)
	switch {
	case strings.HasSuffix(o.GetKind(), "NetworkPolicy") && (isComponentAPI || group == clusterPolicyGroup && s.Kind != kindClusterPolicy):
		s.cancel("Tripod does not enforce this kind: write a NetworkPolicy or a ClusterNetworkPolicy for it before the start")
	case s.Kind == "BGPPeer.metallb.io":
		s.cancel("create a BGPPeer of Tripod for the router %s with AS %d", text(o, "spec", "peerAddress"), number(o, "spec", "peerASN"))
	case isComponentAPI && !slices.Contains(componentStateKinds, o.GetKind()):
		s.cancel("Tripod has %s built in, and ignores this kind: check whether you need its settings", replacement)
	case b.workloads[o] && !isSystemNamespace(o.GetNamespace()):
		s.cancel("its image is that of an add-on, and Tripod has %s built in: if it is an application, import it with --namespace %s --include %s",
			replacement, o.GetNamespace(), s.Ref)
	case replacement != "":
		s.omit("Tripod has " + replacement + " built in")
	case s.Kind == kindCRD && strings.HasSuffix(s.Name, ".helm.cattle.io"):
		s.omit("Tripod has no HelmChart controller")
	case group == "helm.cattle.io":
		s.cancel("Tripod has no HelmChart controller: manage this chart with helm, or pack it as an application")
	default:
		return false
	}
	return true
}
