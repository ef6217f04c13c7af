package peer_test

import (
	"fmt"
	"strings"

	"pgregory.net/rapid"
)

// transientKinds are those that the manual says are never restored.
var transientKinds = []string{
	"Event", "Event.events.k8s.io", "Lease.coordination.k8s.io", "CSIStorageCapacity.storage.k8s.io", "PodCertificateRequest.certificates.k8s.io",
}

// A generator draws the fields of one object as YAML. The classes that it may refer to have the name of the namespace.
type generator struct {
	*rapid.T
	namespace, kind, name string
}

func (g generator) oneOf(choices ...string) string {
	return rapid.SampledFrom(choices).Draw(g.T, "field")
}

func (g generator) number(low, high int) int { return rapid.IntRange(low, high).Draw(g.T, "number") }

// sometimes returns text in about one of n cases.
func (g generator) sometimes(n int, text string) string {
	if chance(g.T, n) {
		return text
	}
	return ""
}

// chance is true in about one of n cases, and shrinks to false. Unlike rapid's integers, its booleans are not biased.
func chance(t *rapid.T, n int) bool {
	result := true
	for ; n > 1; n /= 2 {
		result = rapid.Bool().Draw(t, "chance") && result
	}
	return result
}

// app is the label that only this object's pods have.
func (g generator) app() string {
	kind, _, _ := strings.Cut(g.kind, ".")
	return "app: " + strings.ToLower(kind) + "-" + g.name
}

func (g generator) podSpec(restartPolicy string) string {
	return fmt.Sprintf("{restartPolicy: %s, %s %s %s %s containers: [{name: c, image: %s, %s}]}", restartPolicy,
		g.sometimes(4, "hostPID: true,"),
		g.sometimes(4, "serviceAccountName: a,"),
		g.sometimes(8, "priorityClassName: "+g.namespace+","),
		g.sometimes(8, "runtimeClassName: "+g.namespace+","),
		g.oneOf("web:1", "web:2"),
		g.oneOf("", "resources: {limits: {cpu: 100m}}", "resources: {limits: {cpu: '2'}}"))
}

func (g generator) podLabels() string {
	return fmt.Sprintf("{%s, risky: r%d}", g.app(), g.number(0, 1))
}

func (g generator) template(restartPolicy string) string {
	return fmt.Sprintf("template: {metadata: {labels: %s}, spec: %s}", g.podLabels(), g.podSpec(restartPolicy))
}

func (g generator) workload() string {
	return fmt.Sprintf("spec: {replicas: %d, selector: {matchLabels: {%s}}, %s}", g.number(1, 3), g.app(), g.template("Always"))
}

// nodePort draws from a few ports, which the API does not give out at random.
func (g generator) nodePort() int { return 30000 + g.number(0, 7) }

func (g generator) service() string {
	family := g.oneOf("", "ipFamilyPolicy: RequireDualStack,", "ipFamilyPolicy: PreferDualStack, ipFamilies: [IPv6, IPv4],")
	first, second := g.nodePort(), g.nodePort()
	ports := g.oneOf(
		fmt.Sprintf("{name: t, port: 53, nodePort: %d}", first),
		fmt.Sprintf("{name: t, port: 53, nodePort: %d}, {name: u, port: 53, protocol: UDP, nodePort: %[1]d}", first),
		fmt.Sprintf("{name: t, port: 53, nodePort: %d}, {name: u, port: 54, protocol: UDP, nodePort: %d}", first, second),
		fmt.Sprintf("{name: t, port: 53, nodePort: %d}, {name: u, port: 54, protocol: UDP, nodePort: %[1]d}", first))
	return "spec: {selector: {app: deployment-a}, " + g.oneOf(
		"type: NodePort, "+family+" ports: ["+ports+"]",
		family+" ports: [{name: t, port: 53}]",
		"type: LoadBalancer, "+family+" ports: ["+ports+"]",
		fmt.Sprintf("type: LoadBalancer, externalTrafficPolicy: Local, healthCheckNodePort: %d, ports: [%s]", 30008+g.number(0, 2), ports),
		"clusterIP: None",
		"type: ExternalName, externalName: example.com") + "}"
}

func (g generator) quota() string {
	hard := ""
	for _, resource := range []string{
		"pods", "pods", "secrets", "configmaps", "services.nodeports", "persistentvolumeclaims", "limits.cpu",
		"count/deployments.apps", "count/replicasets.apps", "count/ingresses.networking.k8s.io", "count/widgets.example.com",
		g.namespace + ".deviceclass.resource.k8s.io/devices",
	} {
		if limit := g.sometimes(4, fmt.Sprintf("%s: '%d', ", resource, g.number(0, 3))); !strings.Contains(hard, resource) {
			hard += limit
		}
	}
	return "spec: {hard: {" + hard + "}}"
}

func (g generator) devices() string {
	return fmt.Sprintf("{devices: {requests: [{name: r, exactly: {deviceClassName: %s, count: %d}}]}}", g.namespace, g.number(1, 2))
}

// generators has a function for each kind that is restored.
var generators = map[string]func(generator) string{
	"ConfigMap": func(g generator) string {
		return fmt.Sprintf("data: {risky: %s}, %s", g.oneOf("deny", "allow"), g.sometimes(8, "immutable: true"))
	},
	"Secret": func(g generator) string {
		return g.oneOf("stringData: {password: one}", "stringData: {password: two}", "type: kubernetes.io/service-account-token")
	},
	"ServiceAccount": func(g generator) string { return g.sometimes(2, "imagePullSecrets: [{name: a}]") },
	"Service":        generator.service,
	"Endpoints": func(g generator) string {
		return fmt.Sprintf("subsets: [{addresses: [{ip: 203.0.113.%d}], ports: [{port: 80}]}]", g.number(1, 2))
	},
	"EndpointSlice.discovery.k8s.io": func(g generator) string {
		return fmt.Sprintf("addressType: IPv4, endpoints: [{addresses: [203.0.113.%d]}]", g.number(1, 2))
	},
	"PersistentVolumeClaim": func(g generator) string {
		return fmt.Sprintf("spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: %dGi}}, %s}", g.number(1, 3),
			g.oneOf("storageClassName: "+g.namespace, "storageClassName: '', volumeName: "+g.namespace+"-"+g.name))
	},
	"ResourceQuota": generator.quota,
	"LimitRange": func(g generator) string {
		return "spec: {limits: [" + g.oneOf("{type: Container, default: {cpu: 200m}}", "{type: Container, max: {cpu: '1'}}",
			"{type: PersistentVolumeClaim, max: {storage: 2Gi}}") + "]}"
	},
	"NetworkPolicy.networking.k8s.io": func(g generator) string {
		return "spec: {podSelector: {}, policyTypes: [" + g.oneOf("Ingress", "Egress") + "]}"
	},
	"Ingress.networking.k8s.io": func(g generator) string {
		return fmt.Sprintf("spec: {%s defaultBackend: {service: {name: a, port: {number: %d}}}}",
			g.sometimes(2, "ingressClassName: "+g.namespace+","), g.number(80, 81))
	},
	"Role.rbac.authorization.k8s.io": func(g generator) string {
		return "rules: [{apiGroups: [''], resources: [pods], verbs: [" + g.oneOf("get", "list") + "]}]"
	},
	"RoleBinding.rbac.authorization.k8s.io": func(g generator) string {
		return fmt.Sprintf("roleRef: {apiGroup: rbac.authorization.k8s.io, %s}, subjects: [{kind: %s, name: a}]",
			g.oneOf("kind: Role, name: a", "kind: ClusterRole, name: view"), g.oneOf("ServiceAccount", "User"))
	},
	"PodDisruptionBudget.policy": func(g generator) string {
		return fmt.Sprintf("spec: {minAvailable: %d, selector: {matchLabels: {app: deployment-%s}}}", g.number(1, 2), g.oneOf("a", "b"))
	},
	"HorizontalPodAutoscaler.autoscaling": func(g generator) string {
		return fmt.Sprintf("spec: {maxReplicas: %d, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: %s}}", g.number(3, 4), g.name)
	},
	"ResourceClaim.resource.k8s.io":         func(g generator) string { return "spec: " + g.devices() },
	"ResourceClaimTemplate.resource.k8s.io": func(g generator) string { return "spec: {spec: " + g.devices() + "}" },
	"ControllerRevision.apps":               func(g generator) string { return fmt.Sprintf("revision: %d, data: {key: value}", g.number(1, 2)) },
	"PodTemplate":                           func(g generator) string { return g.template("Always") },
	"Pod":                                   func(g generator) string { return "spec: " + g.podSpec(g.oneOf("Always", "Never")) },
	"Deployment.apps":                       generator.workload,
	"ReplicaSet.apps":                       generator.workload,
	"StatefulSet.apps": func(g generator) string {
		const template = "volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]"
		return fmt.Sprintf("spec: {%s, selector: {matchLabels: {%s}}, %s}", g.oneOf("replicas: 1", "replicas: 0, "+template), g.app(), g.template("Always"))
	},
	"DaemonSet.apps": func(g generator) string {
		return fmt.Sprintf("spec: {selector: {matchLabels: {%s}}, %s}", g.app(), g.template("Always"))
	},
	"ReplicationController": func(g generator) string {
		return fmt.Sprintf("spec: {replicas: %d, selector: {%s}, %s}", g.number(0, 2), g.app(), g.template("Always"))
	},
	"Job.batch": func(g generator) string { return "spec: {" + g.template("Never") + "}" },
	"CronJob.batch": func(g generator) string {
		return fmt.Sprintf("spec: {schedule: '%d 0 29 2 *', suspend: %s, jobTemplate: {spec: {%s}}}", g.number(0, 1), g.oneOf("false", "true"), g.template("Never"))
	},
	"Widget.example.com": func(g generator) string { return fmt.Sprintf("spec: {size: %d}", g.number(1, 2)) },
}
