package peer

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/features/readdress/addressmap"
)

// maxReferences is the number of API objects that are reported.
const maxReferences = 200

// searchedResources can name routers, BMCs, storage servers and clients, which need not have moved with the site.
var searchedResources = []schema.GroupVersionResource{
	addressPools, services,
	{Group: pool.Group, Version: "v1", Resource: "bgppeers"},
	machine.Resource,
	{Version: "v1", Resource: "persistentvolumes"},
	{Group: "storage.k8s.io", Version: "v1", Resource: "storageclasses"},
	{Group: "discovery.k8s.io", Version: "v1", Resource: "endpointslices"},
	{Group: "networking.k8s.io", Version: "v1", Resource: "networkpolicies"},
	{Group: "policy.networking.k8s.io", Version: "v1alpha2", Resource: "clusternetworkpolicies"},
	{Group: "admissionregistration.k8s.io", Version: "v1", Resource: "validatingwebhookconfigurations"},
	{Group: "admissionregistration.k8s.io", Version: "v1", Resource: "mutatingwebhookconfigurations"},
	{Group: "apps", Version: "v1", Resource: "deployments"},
	{Group: "apps", Version: "v1", Resource: "statefulsets"},
	{Group: "apps", Version: "v1", Resource: "daemonsets"},
	{Group: "batch", Version: "v1", Resource: "cronjobs"},
	{Version: "v1", Resource: "configmaps"},
}

var addressPatterns = []*regexp.Regexp{
	regexp.MustCompile(`\d+(\.\d+){3}`),
	regexp.MustCompile(`(?i)\b[0-9a-f]{4}(:[0-9a-f]{0,4}){2,7}`),
}

// findOldAddress returns an address in text that the mapping changes, or "".
func findOldAddress(text string, mapping addressmap.Mapping) string {
	for _, pattern := range addressPatterns {
		for _, address := range pattern.FindAllString(text, -1) {
			if mapping.Translate(address) != address {
				return address
			}
		}
	}
	return ""
}

// objectReferences lists the API objects that still name an old address after updateObjects.
func objectReferences(ctx context.Context, client dynamic.Interface, mapping addressmap.Mapping) (found []string, err error) {
	translator := poolTranslator{mapping: mapping}
	for _, resource := range searchedResources {
		err = eachObject(ctx, client, resource, func(object *unstructured.Unstructured) {
			if isGeneratedEndpointSlice(object) {
				return
			}
			for _, step := range objectEdits {
				if step.resource == resource {
					step.edit(object, func(from string) string { return translator.translate(resource, from) })
				}
			}
			name := object.GetKind() + " " + cache.MetaObjectToName(object).String()
			delete(object.Object, "metadata")
			if resource != services {
				delete(object.Object, "status")
			}
			if address := findOldAddress(fmt.Sprint(object.Object), mapping); address != "" {
				found = append(found, name+" names "+address)
			}
		})
		if err != nil {
			break
		}
	}
	if extra := len(found) - maxReferences; extra > 0 {
		found = append(found[:maxReferences], fmt.Sprintf("%d more objects name old addresses", extra))
	}
	return found, err
}

func isGeneratedEndpointSlice(object *unstructured.Unstructured) bool {
	return object.GetKind() == "EndpointSlice" && (object.GetLabels()[discoveryv1.LabelManagedBy] == "endpointslice-controller.k8s.io" ||
		object.GetNamespace() == "default" && object.GetName() == "kubernetes")
}

// settingReferences lists the settings that name an old address and that UpdateFiles does not edit.
func settingReferences(cfg peer.Config, apiNames []string, mapping addressmap.Mapping) (found []string) {
	for _, setting := range []struct{ name, value string }{
		{"snapshotS3.endpoint", cfg.SnapshotS3.Endpoint},
		{"snapshotSSH.address", cfg.SnapshotSSH.Address},
		{"backupS3.endpoint", cfg.BackupS3.Endpoint},
		{"backupSSH.address", cfg.BackupSSH.Address},
		{"ldap.urls", strings.Join(cfg.LDAP.URLs, " ")},
		{"notifyMail.server", cfg.NotifyMail.Server},
		{"notifySyslog.server", cfg.NotifySyslog.Server},
		{"The list of `controld certificates names`", strings.Join(apiNames, " ")},
	} {
		if address := findOldAddress(setting.value, mapping); address != "" {
			found = append(found, setting.name+" names "+address)
		}
	}
	return found
}
