//go:build cluster

package backup

import (
	"fmt"
	"testing"
)

// The writer of testdata/writer.yaml appends consecutive numbers to a file.
const (
	writerPVC = "default/writer"
	inWriter  = "timeout 60 kubectl exec deployment/writer -- sh -ec "
)

func (s site) startWriter(t *testing.T) {
	t.Helper()
	s.operator.Run(t, "kubectl apply -f /srv/files/writer.yaml")
	s.operator.Await(t, inWriter+"'test -s /data/records; rm -f /data/random'")
}

// awaitWrites waits for another record, which shows that the writer's volume is not frozen.
func (s site) awaitWrites(t *testing.T) {
	t.Helper()
	s.operator.Await(t, inWriter+`'n=$(wc -l </data/records); while [ $(wc -l </data/records) = $n ]; do sleep 0.2; done'`)
}

// writeRandom replaces a file in the writer's volume with data that no backup has, and returns its checksum.
func (s site) writeRandom(t *testing.T, mebibytes int) string {
	t.Helper()
	return s.operator.Run(t, inWriter+fmt.Sprintf("'head -c %d /dev/urandom >/data/random; sha256sum </data/random'", mebibytes<<20))
}

// startReader creates a pod that mounts the PVC of the same name, and logs the checksum of writeRandom's file as soon as
// it starts. The end of the test deletes the pod and the PVC.
func (s site) startReader(t *testing.T, name string) {
	t.Helper()
	t.Cleanup(func() { s.operator.Run(t, "kubectl delete pod,pvc "+name+" --ignore-not-found --timeout=3m") })
	s.operator.Run(t, "sed s/NAME/"+name+"/ /srv/files/reader.yaml | kubectl create -f -")
}

// deploy applies the file of testdata that has the namespace's name. The end of the test deletes the namespace.
func (s site) deploy(t *testing.T, namespace string) {
	t.Helper()
	t.Cleanup(func() { s.deleteNamespace(t, namespace) })
	s.operator.Run(t, fmt.Sprintf("kubectl create namespace %[1]s; kubectl -n %[1]s apply -f /srv/files/%[1]s.yaml", namespace))
	s.awaitPods(t, namespace)
}

func (s site) awaitPods(t *testing.T, namespace string) {
	t.Helper()
	s.operator.Await(t, "kubectl -n "+namespace+" wait pods --all --for=condition=Ready --timeout=30s", "condition met")
}

// deleteNamespace also waits until the namespace's volumes are gone.
func (s site) deleteNamespace(t *testing.T, namespace string) {
	t.Helper()
	s.operator.Run(t, "kubectl delete namespace "+namespace+" --ignore-not-found --timeout=3m")
	s.operator.AwaitEqual(t, `kubectl get pv -o 'jsonpath={.items[?(@.spec.claimRef.namespace=="`+namespace+`")].metadata.name}'`, "")
}

// mountPoint returns the worker's directory at which a running pod's PVC is mounted.
func (s site) mountPoint(t *testing.T, namespace, pvc string) string {
	t.Helper()
	volume := s.operator.Run(t, "kubectl -n "+namespace+" get pvc "+pvc+" -o jsonpath={.spec.volumeName}")
	return s.worker.Run(t, "findmnt -rno TARGET | grep -m 1 '/pods/.*/"+volume+"/mount$'")
}
