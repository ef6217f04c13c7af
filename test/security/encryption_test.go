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

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/poll"
)

// TestEncryption_RotateAndRestore follows a Secret of a new cluster through key rotations and each kind of restore.
func TestEncryption_RotateAndRestore(t *testing.T) {
	const first, bare = host(1), host(4)
	peers := []host{first, 2, 3}
	bootHosts(t, 4)
	first.run(t, "controld init; umask 077; controld recovery-key >/root/recovery.key")
	for _, h := range peers[1:] {
		h.joinPeer(t)
	}
	secret, control := rand.Text(), rand.Text()
	encoded := base64.StdEncoding.EncodeToString([]byte(secret))
	const readSecret = "kubectl get secrets -A >/dev/null && kubectl get secret known -o jsonpath={.data.k}"
	first.run(t, "kubectl create secret generic known --from-literal=k="+secret+"; kubectl create configmap control --from-literal=k="+control)
	first.run(t, "controld snapshot save /root/before.db")
	firstKey := first.secretEncryption(t).Keys[0].Name

	t.Log("rotate the key while every peer takes writes")
	whileWritingSecrets(t, peers, secret, func() { host(2).run(t, "controld encryption rotate", "All Secrets are encrypted") })

	t.Log("rotate again after the leader has been killed")
	must(t, hosts.Kill(t.Context(), int(first)))
	host(2).await(t, "kubectl label configmap control --overwrite leader=new")
	host(2).run(t, "controld encryption rotate", "All Secrets are encrypted")
	must(t, hosts.Start(t.Context(), int(first)))
	first.await(t, readSecret, encoded)
	host(2).compactStore(t)
	poll.UntilNoError(t, time.Minute, "the old keys are removed", func() error {
		if s := first.secretEncryption(t); len(s.Keys) != 1 || s.Keys[0].Name == firstKey || s.Pending != 0 {
			return fmt.Errorf("got %+v, want only a new key", s)
		}
		return nil
	})

	t.Log("search the peers' files and snapshots")
	for _, h := range peers {
		h.run(t, readSecret, encoded)
		h.run(t, "controld snapshot save; controld snapshot save /root/after.db; controld snapshot verify /root/after.db")
		const search = "grep -rlas -D skip -P '%s' /var/lib/controld /var/log /var/tmp /etc /run/controld /root /tmp || true"
		// The ConfigMap proves that the search finds what is not encrypted.
		for _, pattern := range []string{control, `\x02v1\x12\x09ConfigMap`} {
			h.run(t, fmt.Sprintf(search, pattern), "/var/lib/controld/raft/", "/var/lib/controld/snapshots/", "/root/after.db")
		}
		if files := h.run(t, fmt.Sprintf(search, secret+`|\Q`+encoded+`\E|\x02v1\x12\x06Secret`)); files != "" {
			t.Errorf("host %d: got unencrypted Secrets in these files, want none:\n%s", h, files)
		}
	}

	t.Log("restore the snapshot whose key the cluster has removed")
	first.run(t, "kubectl delete secret known; controld snapshot verify /root/before.db; controld snapshot restore --yes /root/before.db")
	for _, h := range peers {
		h.await(t, readSecret, encoded)
	}

	t.Log("run a drill and a restore on a bare host")
	for _, path := range []string{"/root/after.db", "/root/recovery.key"} {
		bare.writeFile(t, path+".base64", first.run(t, "base64 "+path))
		bare.run(t, "base64 -d "+path+".base64 >"+path)
	}
	for _, h := range peers {
		must(t, hosts.Kill(t.Context(), int(h)))
	}
	bare.expectFailure(t, "controld snapshot verify /root/after.db", "cannot be read", "add --recovery-key")
	const withKey = " --recovery-key /root/recovery.key /root/after.db"
	bare.run(t, "controld snapshot verify"+withKey+"; controld snapshot restore --alone --yes"+withKey)
	bare.run(t, readSecret, encoded)
	bare.run(t, "controld reset --yes; controld snapshot restore --yes"+withKey)
	bare.run(t, "controld encryption rotate; "+readSecret, encoded)
}

func (h host) secretEncryption(t *testing.T) (status peer.SecretEncryption) {
	t.Helper()
	must(t, json.Unmarshal([]byte(h.run(t, "controld encryption status -o json")), &status))
	if len(status.Keys) == 0 || status.Counts.Unencrypted > 0 {
		t.Fatalf("host %d: got %+v, want a key and no unencrypted Secret", h, status)
	}
	return status
}

// whileWritingSecrets creates Secrets on each peer and reads them on the next, before, during and after action. No
// request may fail.
func whileWritingSecrets(t *testing.T, peers []host, value string, action func()) {
	t.Helper()
	var written atomic.Int64
	var stop atomic.Bool
	writers, ctx := errgroup.WithContext(t.Context())
	defer func() {
		stop.Store(true)
		must(t, writers.Wait())
	}()
	for i, h := range peers {
		writer := kubernetes.NewForConfigOrDie(h.adminConfig(t)).CoreV1().Secrets("default")
		reader := kubernetes.NewForConfigOrDie(peers[(i+1)%len(peers)].adminConfig(t)).CoreV1().Secrets("default")
		writers.Go(func() error {
			for n := 0; !stop.Load(); n++ {
				name := fmt.Sprintf("load-%d-%d", h, n)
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
func (h host) compactStore(t *testing.T) {
	t.Helper()
	read := func(name string) []byte { return []byte(h.run(t, "cat /var/lib/controld/pki/etcd/"+name)) }
	certificate, err := tls.X509KeyPair(read("client.crt"), read("client.key"))
	must(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(read("ca.crt"))
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"https://" + hosts.Addr(int(h)) + ":2379"},
		TLS:       &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{certificate}},
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			return hosts.Dial(ctx, "tcp", address)
		})},
	})
	must(t, err)
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	response, err := client.Get(ctx, "/")
	must(t, err)
	_, err = client.Compact(ctx, response.Header.Revision)
	must(t, err)
}
