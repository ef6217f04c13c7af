//go:build cluster

package siteconfig

import "testing"

const inApplications = "cd /var/lib/controld/applications; "

// testMissingManifests checks that only an edit or a removal by name deletes an application's objects.
func (s site) testMissingManifests(t *testing.T) {
	const defineManifests = `manifests() { for name; do printf -- '---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: %s, labels: {test: absence}}}\n' $name; done; }; `
	const objects = "echo $(kubectl get configmap -l test=absence -o jsonpath='{.items[*].metadata.name}')"
	first, second := s.Host(1), s.Host(2)
	first.Run(t, inApplications+defineManifests+"manifests a b c >shop.yaml; mkdir web; manifests x >web/x.yaml; manifests z >web/z.yaml")
	second.AwaitEqual(t, objects, "a b c x z")

	t.Log("A renamed file takes over, and an edit of it prunes.")
	first.Run(t, inApplications+"mv shop.yaml store.yaml")
	second.Await(t, "controld applications >/root/list; grep '^store *applied' /root/list; ! grep shop /root/list")
	second.AwaitEqual(t, objects, "a b c x z")
	first.Run(t, inApplications+defineManifests+"manifests a b >store.yaml")
	second.AwaitEqual(t, objects, "a b x z")

	t.Log("Missing files are reported, and delete nothing.")
	first.Run(t, inApplications+"rm store.yaml web/z.yaml")
	second.Await(t, "controld applications", "controld applications remove store", "web/z.yaml is missing")
	second.ExpectFailure(t, "controld applications remove store", "may have moved to web")
	second.AwaitEqual(t, objects, "a b x z")
	first.Run(t, "echo '# removed' | install -D -m 644 /dev/stdin /var/lib/controld/applications/web/z.yaml")
	second.AwaitEqual(t, objects, "a b x")

	t.Log("The removal of the old name keeps what a new file has, even before that file is scanned.")
	first.Run(t, inApplications+defineManifests+"manifests a >kept.yaml; controld applications remove store", "is removed")
	second.AwaitEqual(t, objects, "a x")
	first.Run(t, "controld applications remove web", "moved /var/lib/controld/applications/web to")
	second.AwaitEqual(t, objects, "a")

	t.Log("A peer that is not serving carries out a removal later.")
	first.Run(t, "systemctl stop controld; controld applications remove kept; systemctl start controld", "when this peer is serving again")
	second.AwaitEqual(t, objects, "")
	s.AwaitHealthy(t)
}

// testNamedImages checks that the supply searches the objects of a real API server.
func (s site) testNamedImages(t *testing.T) {
	const image, remove = "tripod.local/web:1", "controld supply remove tripod.local/web:1"
	h := s.Host(1)
	h.Run(t, "controld supply add --unsigned /srv/images/web.tar")
	h.Run(t, `kubectl create secret generic release --from-literal "release=$(echo '{"manifest": "image: `+image+`\n"}' | gzip | base64 -w0)"`)
	h.ExpectFailure(t, remove, "is named by secret default/release")
	h.WriteFile(t, "/root/crd.yaml", `apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: databases.db.example}
spec:
  group: db.example
  scope: Namespaced
  names: {plural: databases, kind: Database}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
`)
	h.Run(t, "kubectl delete secret release; kubectl apply -f /root/crd.yaml")
	h.Await(t, "echo '{apiVersion: db.example/v1, kind: Database, metadata: {name: asleep}, spec: {image: \""+image+"\"}}' | kubectl apply -f -")
	h.ExpectFailure(t, remove, "is named by database default/asleep")
	h.Run(t, remove+" --force --dry-run", "would remove "+image)
	h.Run(t, "kubectl delete database asleep; "+remove, "removed "+image)
	h.Run(t, "kubectl delete -f /root/crd.yaml")
}
