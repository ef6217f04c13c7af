//go:build cluster

package security

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/backup/snapshot"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const snapshotBucket = "snapshots"

// useSnapshotBucket makes an S3 server in this process the cluster's destination until the test ends.
func useSnapshotBucket(t *testing.T, peer testbed.Host) *s3mem.Backend {
	t.Helper()
	objects := s3mem.New()
	testbed.Must(t, objects.CreateBucket(snapshotBucket))
	listener, err := bed.Cluster().Listen()
	testbed.Must(t, err)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: gofakes3.New(objects).Server(), ReadHeaderTimeout: time.Minute}}
	server.Start()
	t.Cleanup(server.Close)
	configure := func(value string) {
		peer.Run(t, "cd /etc/controld; sed -i /^snapshotS3/d controld.yaml; echo 'snapshotS3: "+value+"' >>controld.yaml; systemctl reload controld")
	}
	peer.Run(t, "cd /etc/controld; echo test | install -m 600 -o controld /dev/stdin s3-key")
	configure(fmt.Sprintf(`{endpoint: "%s", bucket: %s, region: us-east-1, accessKeyFile: /etc/controld/s3-key, secretKeyFile: /etc/controld/s3-key}`, server.URL, snapshotBucket))
	t.Cleanup(func() { configure("{}") })
	return objects
}

// testWriterOfTheBucket has someone with full access to the snapshots' bucket try to read the cluster's objects, and to
// choose what a restore brings back. The ConfigMap "control" holds known, and /root/recovery.key is the current key.
func testWriterOfTheBucket(t *testing.T, peer testbed.Host, known string) {
	objects := useSnapshotBucket(t, peer)
	name := strings.TrimPrefix(peer.Await(t, `controld snapshot list | grep -o '^s3:auto-[^ ]*\.db\.age' | head -1 | grep .`), "s3:")
	object, err := objects.GetObject(snapshotBucket, name, nil)
	testbed.Must(t, err)
	genuine, err := io.ReadAll(object.Contents)
	testbed.Must(t, err)
	if bytes.Contains(genuine, []byte(known)) || bytes.Contains(genuine, []byte("/registry/")) {
		t.Error("the bucket has the cluster's objects in plain text")
	}

	// The writer has a database of their own. An export stands in for it.
	exported, err := peer.Exec(t.Context(), nil, "controld snapshot export s3:"+name+" /root/plain.db >/dev/null; cat /root/plain.db; rm /root/plain.db")
	testbed.Must(t, err)
	plain := []byte(exported.Stdout)
	if !bytes.Contains(plain, []byte(known)) {
		t.Fatalf("got an export of %d bytes without the ConfigMap: %s", len(plain), exported.Stderr)
	}
	changed := slices.Clone(genuine)
	changed[len(changed)/2]++
	listed, _ := snapshot.ParseName(name)
	newer := snapshot.FileName(snapshotapi.Auto, listed.Taken.Add(time.Minute), listed.Revision+1, listed.Cluster)
	for _, c := range []struct {
		what, name string
		content    []byte
		want       string
	}{
		{"a file in the old format", newer, plain, "is not authenticated"},
		{"a file in the old format with a name of the new one", newer + ".age", plain, "is not authenticated"},
		{"a file that is encrypted for the public recovery key", name, encryptForPublicKey(t, peer, plain), "is not authenticated"},
		{"a changed snapshot", name, changed, "changed"},
		{"an old snapshot with a newer name", newer + ".age", genuine, "was renamed"},
	} {
		t.Log(c.what)
		putObject(t, objects, c.name, c.content)
		for _, command := range []string{"verify", "restore --yes", "restore --yes -n default"} {
			peer.ExpectFailure(t, "controld snapshot "+command+" --recovery-key /root/recovery.key s3:"+c.name, c.want)
		}
	}

	t.Log("the cluster's own snapshot restores, and a plain one does with consent")
	putObject(t, objects, name, genuine)
	putObject(t, objects, newer, plain)
	peer.Run(t, "controld snapshot verify s3:"+name+"; controld snapshot restore --dry-run s3:"+name)
	for _, source := range []string{"s3:" + name, "s3:" + newer + " --allow-unauthenticated"} {
		peer.Run(t, "kubectl delete configmap control; controld snapshot restore --yes -n default --include cm/control "+source)
		peer.Run(t, "kubectl get configmap control -o jsonpath={.data.k}", known)
	}
}

func putObject(t *testing.T, objects *s3mem.Backend, name string, content []byte) {
	t.Helper()
	metadata := map[string]string{"Last-Modified": time.Now().UTC().Format(http.TimeFormat)}
	_, err := objects.PutObject(snapshotBucket, name, metadata, bytes.NewReader(content), int64(len(content)), nil)
	testbed.Must(t, err)
}

// encryptForPublicKey makes a snapshot with nothing but the public half of the recovery key, which is no secret.
func encryptForPublicKey(t *testing.T, peer testbed.Host, plain []byte) []byte {
	t.Helper()
	status, err := peer.Status()
	testbed.Must(t, err)
	dir := pki.Dir(t.TempDir())
	ownCA, err := pki.FirstGeneration(time.Now())
	testbed.Must(t, err)
	_, err = dir.Adopt([]pki.Generation{ownCA}, time.Now())
	testbed.Must(t, err)
	to, err := seal.SnapshotRecipients(dir, seal.Contents{Recovery: []string{status.Authorities.RecoveryPublicKey}})
	testbed.Must(t, err)
	r, err := age.EncryptReader(bytes.NewReader(plain), to...)
	testbed.Must(t, err)
	encrypted, err := io.ReadAll(r)
	testbed.Must(t, err)
	return encrypted
}
