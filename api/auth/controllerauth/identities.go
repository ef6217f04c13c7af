// Package controllerauth defines the users that the controllers act as in a hardened cluster, and the permissions that
// they need beyond upstream's bootstrap roles.
package controllerauth

const (
	// Group contains the controllers and the scheduler. The audit policy and a FlowSchema match on it. It has no role.
	Group = "system:tripod:controllers"
	// ManagerUser fills the informer caches that the controllers and the scheduler share.
	ManagerUser = "system:kube-controller-manager"
	// SchedulerUser is the scheduler.
	SchedulerUser = "system:kube-scheduler"
)

// serviceAccounts maps each controller to the name of its ServiceAccount in kube-system. The names are those of
// kube-controller-manager, except for the ones that start with "tripod-".
var serviceAccounts = map[string]string{
	"attachdetach":                    "attachdetach-controller",
	"autoscaler":                      "tripod-autoscaler",
	"clock":                           "tripod-clock-controller",
	"cloudnode":                       "tripod-cloud-node-controller",
	"clusternetworkpolicy":            "tripod-clusternetworkpolicy-controller",
	"clusterroleaggregation":          "clusterrole-aggregation-controller",
	"clustertrustbundle":              "kube-apiserver-serving-clustertrustbundle-publisher",
	"cronjob":                         "cronjob-controller",
	"csr":                             "certificate-controller",
	"daemonset":                       "daemon-set-controller",
	"deployment":                      "deployment-controller",
	"devicetainteviction":             "device-taint-eviction-controller",
	"diskprovisioner":                 "tripod-disk-provisioner",
	"disruption":                      "disruption-controller",
	"endpoints":                       "endpoint-controller",
	"endpointslice":                   "endpointslice-controller",
	"endpointslicemirroring":          "endpointslicemirroring-controller",
	"ephemeralvolume":                 "ephemeral-volume-controller",
	"garbagecollector":                "generic-garbage-collector",
	"horizontalpodautoscaler":         "horizontal-pod-autoscaler",
	"job":                             "job-controller",
	"kubedns":                         "tripod-dns-controller",
	"legacytokencleaner":              "legacy-service-account-token-cleaner",
	"loadbalancer":                    "tripod-loadbalancer-controller",
	"machinepower":                    "tripod-machine-power-controller",
	"namespace":                       "namespace-controller",
	"nodeipam":                        "node-controller",
	"nodelifecycle":                   "node-controller",
	"nodettl":                         "ttl-controller",
	"persistentvolume":                "persistent-volume-binder",
	"persistentvolumeclaimprotection": "pvc-protection-controller",
	"persistentvolumeprotection":      "pv-protection-controller",
	"podcertificaterequest":           "podcertificaterequestcleaner",
	"podgc":                           "pod-garbage-collector",
	"replicaset":                      "replicaset-controller",
	"replicationcontroller":           "replication-controller",
	"resourceclaim":                   "resource-claim-controller",
	"resourcequota":                   "resourcequota-controller",
	"rootca":                          "root-ca-cert-publisher",
	"serviceaccount":                  "service-account-controller",
	"servicecidr":                     "service-cidrs-controller",
	"statefulset":                     "statefulset-controller",
	"storageversionmigration":         "storage-version-migrator-controller",
	"tainteviction":                   "node-controller",
	"tokencleaner":                    "token-cleaner",
	"ttlafterfinished":                "ttl-after-finished-controller",
	"validatingadmissionpolicystatus": "validatingadmissionpolicy-status-controller",
	"volumeattributesclassprotection": "volumeattributesclass-protection-controller",
	"volumeexpansion":                 "expand-controller",
}

// User returns the user name of a controller, or false if the controller is unknown.
func User(controller string) (string, bool) {
	if controller == "serviceaccounttoken" { // upstream's token controller has no ServiceAccount either
		return ManagerUser, true
	}
	account, ok := serviceAccounts[controller]
	if !ok {
		return "", false
	}
	return "system:serviceaccount:kube-system:" + account, true
}
