//go:build cluster

package security

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// TestEncryption_RotateAndRestore follows a Secret of a new cluster through key rotations and each kind of restore.
func TestEncryption_RotateAndRestore(t *testing.T) {
	bootHosts(t, 4)
	first, bare := bed.Host(1), bed.Host(4)
	peers := []testbed.Host{first, bed.Host(2), bed.Host(3)}
	first.Run(t, "controld init; umask 077; controld recovery-key >/root/recovery.key")
	for _, h := range peers[1:] {
		h.JoinPeer(t, bed.Host(1))
	}
	secret, control := rand.Text(), rand.Text()
	encoded := base64.StdEncoding.EncodeToString([]byte(secret))
	const readSecret = "kubectl get secrets -A >/dev/null && kubectl get secret known -o jsonpath={.data.k}"
	first.Run(t, "kubectl create secret generic known --from-literal=k="+secret+"; kubectl create configmap control --from-literal=k="+control)
	first.Run(t, "controld snapshot save /root/before.db")
	firstKey := secretEncryption(t, first).Keys[0].Name

	t.Log("rotate the key while every peer takes writes")
	whileWritingSecrets(t, peers, secret, func() { bed.Host(2).Run(t, "controld encryption rotate", "All Secrets are encrypted") })

	t.Log("rotate again after the leader has been killed")
	first.Kill(t)
	bed.Host(2).Await(t, "kubectl label configmap control --overwrite leader=new")
	bed.Host(2).Run(t, "controld encryption rotate", "All Secrets are encrypted")
	first.Start(t)
	first.Await(t, readSecret, encoded)
	compactStore(t, bed.Host(2))
	poll.UntilNoError(t, time.Minute, "the old keys are removed", func() error {
		if s := secretEncryption(t, first); len(s.Keys) != 1 || s.Keys[0].Name == firstKey || s.Pending != 0 {
			return fmt.Errorf("got %+v, want only a new key", s)
		}
		return nil
	})

	t.Log("search the peers' files and snapshots")
	for _, h := range peers {
		h.Run(t, readSecret, encoded)
		h.Run(t, "controld snapshot save; controld snapshot save /root/after.db; controld snapshot verify /root/after.db")
		h.Run(t, "controld snapshot export /root/after.db /root/exported.db")
		const search = "grep -rlas -D skip -P '%s' /var/lib/controld /var/log /var/tmp /etc /run/controld /root /tmp 2>&1 || true"
		// The ConfigMap proves that the search finds what is not encrypted.
		for _, pattern := range []string{control, `\x02v1\x12\x09ConfigMap`} {
			h.Run(t, fmt.Sprintf(search, pattern), "/var/lib/controld/raft/", "/var/lib/controld/snapshots/", "/root/exported.db")
		}
		if files := h.Run(t, fmt.Sprintf(search, secret+`|\Q`+encoded+`\E|\x02v1\x12\x06Secret`)); files != "" {
			t.Errorf("%s: got unencrypted Secrets in these files, want none:\n%s", h, files)
		}
	}

	t.Log("restore the snapshot whose key the cluster has removed")
	first.Run(t, "kubectl delete secret known; controld snapshot verify /root/before.db; controld snapshot restore --yes /root/before.db")
	for _, h := range peers {
		h.Await(t, readSecret, encoded)
	}

	t.Run("a writer of the bucket", func(t *testing.T) { testWriterOfTheBucket(t, first, control) })
	t.Run("harden beside networks expand", func(t *testing.T) { testConcurrentRollouts(t, peers) })

	t.Log("run a drill and a restore on a bare host")
	for _, path := range []string{"/root/after.db", "/root/recovery.key"} {
		bare.WriteFile(t, path+".base64", first.Run(t, "base64 "+path))
		bare.Run(t, "base64 -d "+path+".base64 >"+path)
	}
	for _, h := range peers {
		h.Kill(t)
	}
	bare.ExpectFailure(t, "controld snapshot verify /root/after.db", "cannot be read", "add --recovery-key")
	const withKey = " --recovery-key /root/recovery.key /root/after.db"
	bare.Run(t, "controld snapshot verify"+withKey+"; controld snapshot restore --alone --yes"+withKey)
	bare.Run(t, readSecret, encoded)
	bare.Run(t, "controld reset --yes; controld snapshot restore --yes"+withKey)
	bare.Run(t, "controld encryption rotate; "+readSecret, encoded)
}

func secretEncryption(t *testing.T, h testbed.Host) (status securityapi.SecretEncryption) {
	t.Helper()
	testbed.Must(t, json.Unmarshal([]byte(h.Run(t, "controld encryption status -o json")), &status))
	if len(status.Keys) == 0 || status.Counts.Unencrypted > 0 {
		t.Fatalf("%s: got %+v, want a key and no unencrypted Secret", h, status)
	}
	return status
}

// whileWritingSecrets creates Secrets on each peer and reads them on the next, before, during and after action. No
// request may fail.
func whileWritingSecrets(t *testing.T, peers []testbed.Host, value string, action func()) {
	t.Helper()
	var written atomic.Int64
	var stop atomic.Bool
	writers, ctx := errgroup.WithContext(t.Context())
	defer func() {
		stop.Store(true)
		testbed.Must(t, writers.Wait())
	}()
	for i, h := range peers {
		writer := kubernetes.NewForConfigOrDie(h.RESTConfig(t)).CoreV1().Secrets("default")
		reader := kubernetes.NewForConfigOrDie(peers[(i+1)%len(peers)].RESTConfig(t)).CoreV1().Secrets("default")
		writers.Go(func() error {
			for n := 0; !stop.Load(); n++ {
				name := fmt.Sprintf("load-%d-%d", h.Number, n)
				if _, err := writer.Create(ctx, &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name}, StringData: map[string]string{"k": value}}, metav1.CreateOptions{}); err != nil {
					return fmt.Errorf("create %s: %w", name, err)
				}
				if got, err := reader.Get(ctx, name, metav1.GetOptions{}); err != nil || string(got.Data["k"]) != value {
					return fmt.Errorf("read %s on another peer: got %v, %v, want the written value", name, got, err)
				}
				written.Add(1)
			}
			return nil
		})
	}
	awaitWrites := func() {
		want := written.Load() + 100
		poll.UntilNoError(t, 2*time.Minute, "Secrets are written", func() error {
			if got := written.Load(); got < want && ctx.Err() == nil { // Wait reports a writer's failure
				return fmt.Errorf("got %d writes, want %d", got, want)
			}
			return nil
		})
	}
	awaitWrites()
	action()
	awaitWrites()
}

// compactStore discards the store's history, which the cluster would do by itself within ten minutes.
func compactStore(t *testing.T, h testbed.Host) {
	t.Helper()
	read := func(name string) []byte { return []byte(h.Run(t, "cat /var/lib/controld/pki/etcd/"+name)) }
	certificate, err := tls.X509KeyPair(read("client.crt"), read("client.key"))
	testbed.Must(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(read("ca.crt"))
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"https://" + h.Addr() + ":2379"},
		TLS:       &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{certificate}},
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			return bed.Fleet.Dial(ctx, "tcp", address)
		})},
	})
	testbed.Must(t, err)
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	response, err := client.Get(ctx, "/")
	testbed.Must(t, err)
	_, err = client.Compact(ctx, response.Header.Revision)
	testbed.Must(t, err)
}
