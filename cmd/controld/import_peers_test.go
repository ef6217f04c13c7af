package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/controld/daemon"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// importPeerVariable makes the test binary run a peer in that directory. A process can have only one API server.
const importPeerVariable = "TRIPOD_TEST_IMPORT_PEER"

const importPeerTimeout = 5 * time.Minute

func init() {
	if dir := os.Getenv(importPeerVariable); dir != "" {
		fmt.Fprintln(os.Stderr, "the peer has stopped:", runImportPeer(dir))
		os.Exit(1)
	}
}

// runImportPeer runs until its standard input is closed, so that it ends with the test in any case.
func runImportPeer(dir string) error {
	cfg := peer.Default()
	cfg.ListenAddress, cfg.StateDir, cfg.AuditLog, cfg.SnapshotDirectory = "127.0.0.1", dir, "none", filepath.Join(dir, "snapshots")
	if _, err := fmt.Scanln(&cfg.APIPort, &cfg.EtcdPort, &cfg.PeerPort); err != nil {
		return err
	}
	ended := make(chan error, 2)
	go func() {
		_, err := io.Copy(io.Discard, os.Stdin)
		ended <- err
	}()
	go func() {
		options := daemon.Options{Version: "test", Log: slog.New(slog.DiscardHandler), RuntimeDir: filepath.Join(dir, "run")}
		ended <- daemon.Run(context.Background(), cfg, options)
	}()
	return <-ended
}

// objectID identifies an object. Its kind has the form KIND[.GROUP].
type objectID struct{ Kind, Namespace, Name string }

func idOfObject(o *unstructured.Unstructured) objectID {
	return objectID{o.GroupVersionKind().GroupKind().String(), o.GetNamespace(), o.GetName()}
}

type clusterContents map[objectID]*unstructured.Unstructured

// fataler is a *testing.T or a *rapid.T.
type fataler interface {
	Helper()
	Fatalf(format string, args ...any)
}

func requireNoError(t fataler, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("got the error %v, want none", err)
	}
}

// importPeer is a cluster of one real peer without nodes, on the loopback interface.
type importPeer struct {
	stateDir   string
	kubeconfig string
	admin      *peer.Admin
	client     dynamic.Interface
	discovery  *discovery.DiscoveryClient
	resources  map[string]schema.GroupVersionResource
	// initial is what reset keeps.
	initial clusterContents
}

func startImportPeer(t *testing.T) *importPeer {
	dir, err := os.MkdirTemp("", "peer") // t.TempDir is too long for socket paths.
	requireNoError(t, err)
	t.Cleanup(func() { requireNoError(t, os.RemoveAll(dir)) })
	bundle, err := pki.NewBundle(time.Now())
	requireNoError(t, err)
	keys := pki.Dir(filepath.Join(dir, "pki"))
	requireNoError(t, bundle.Write(keys))
	id, err := peer.NewID()
	requireNoError(t, err)
	// The API server requires a non-loopback address. Nothing dials it, because there is no other peer.
	identity := peer.Identity{ID: id, Name: "a", Address: "192.0.2.1", First: true, Phase: peer.PhaseInit, Cluster: peer.DefaultCluster()}
	requireNoError(t, peer.WriteIdentity(dir, identity))

	var ports [3]int
	for i := range ports {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		requireNoError(t, err)
		ports[i] = listener.Addr().(*net.TCPAddr).Port
		requireNoError(t, listener.Close())
	}
	program, err := os.Executable()
	requireNoError(t, err)
	var log strings.Builder
	process := exec.Command(program)
	process.Env, process.Stderr = append(os.Environ(), importPeerVariable+"="+dir), &log
	input, err := process.StdinPipe()
	requireNoError(t, err)
	requireNoError(t, process.Start())
	t.Cleanup(func() {
		if err := errors.Join(input.Close(), process.Wait()); t.Failed() {
			t.Logf("the peer ended with %v and this log:\n%s", err, log.String()[max(0, log.Len()-2000):])
		}
	})
	_, err = fmt.Fprintln(input, ports[0], ports[1], ports[2])
	requireNoError(t, err)

	p := &importPeer{stateDir: dir, kubeconfig: filepath.Join(dir, "kubeconfig"), admin: peer.NewAdmin(filepath.Join(dir, "run/admin.sock"))}
	p.connect(t, keys, ports[0])
	return p
}

func (p *importPeer) connect(t *testing.T, keys pki.Dir, port int) {
	authority, err := keys.Authority()
	requireNoError(t, err)
	cert, key, err := authority.Issue(pki.Leaf{CommonName: "tester", Organizations: []string{"system:masters"}, Client: true}, time.Now())
	requireNoError(t, err)
	server := &clientcmdapi.Cluster{Server: fmt.Sprint("https://127.0.0.1:", port), CertificateAuthority: keys.CACert(), TLSServerName: pki.ServerName}
	requireNoError(t, clientcmd.WriteToFile(clientcmdapi.Config{
		Clusters:       map[string]*clientcmdapi.Cluster{"a": server},
		AuthInfos:      map[string]*clientcmdapi.AuthInfo{"a": {ClientCertificateData: cert, ClientKeyData: key}},
		Contexts:       map[string]*clientcmdapi.Context{"a": {Cluster: "a", AuthInfo: "a"}},
		CurrentContext: "a",
	}, p.kubeconfig))
	config, err := clientcmd.BuildConfigFromFlags("", p.kubeconfig)
	requireNoError(t, err)
	config.QPS, config.Timeout, config.WarningHandler = -1, time.Minute, rest.NoWarnings{}
	p.client, err = dynamic.NewForConfig(config)
	requireNoError(t, err)
	p.discovery, err = discovery.NewDiscoveryClientForConfig(config)
	requireNoError(t, err)
}

// awaitReady waits for the objects that the peer's controllers create.
func (p *importPeer) awaitReady(t *testing.T) {
	poll.UntilNoError(t, importPeerTimeout, "the peer has its own objects", func() (err error) {
		if p.initial, err = p.list(); err != nil {
			return err
		}
		for _, id := range []objectID{
			{"ServiceAccount", "default", "default"}, {"ServiceAccount", "kube-system", "default"}, {"Service", "kube-system", "kube-dns"},
			{"CustomResourceDefinition.apiextensions.k8s.io", "", "addresspools.network.tripod.dev"},
			{"CustomResourceDefinition.apiextensions.k8s.io", "", "bgppeers.network.tripod.dev"},
			{"CustomResourceDefinition.apiextensions.k8s.io", "", "clusternetworkpolicies.policy.networking.k8s.io"},
			{"ClusterRoleBinding.rbac.authorization.k8s.io", "", "tripod:node-bgp"},
		} {
			if p.initial[id] == nil {
				return fmt.Errorf("%v is missing", id)
			}
		}
		return nil
	}, poll.Every(500*time.Millisecond))
}

// discover finds the kinds whose objects the cluster stores.
func (p *importPeer) discover() error {
	lists, err := p.discovery.ServerPreferredResources()
	if err != nil && !discovery.IsGroupDiscoveryFailedError(err) { // No server is behind the generated APIServices.
		return err
	}
	p.resources = map[string]schema.GroupVersionResource{}
	for _, list := range lists {
		for _, r := range list.APIResources {
			if kind := schema.FromAPIVersionAndKind(list.GroupVersion, r.Kind); slices.Contains(r.Verbs, "delete") && slices.Contains(r.Verbs, "list") {
				p.resources[kind.GroupKind().String()] = kind.GroupVersion().WithResource(r.Name)
			}
		}
	}
	return nil
}

func (p *importPeer) resource(id objectID) dynamic.ResourceInterface {
	return p.client.Resource(p.resources[id.Kind]).Namespace(id.Namespace)
}

// list returns every object of the cluster.
func (p *importPeer) list() (clusterContents, error) {
	if err := p.discover(); err != nil {
		return nil, err
	}
	contents := clusterContents{}
	for kind := range p.resources {
		list, err := p.resource(objectID{Kind: kind}).List(context.Background(), metav1.ListOptions{})
		if apierrors.IsNotFound(err) { // Discovery lags behind the deletion of a CRD.
			continue
		}
		if err != nil {
			return nil, err
		}
		for _, o := range list.Items {
			contents[idOfObject(&o)] = &o
		}
	}
	return contents, nil
}

func (p *importPeer) contents(t fataler) clusterContents {
	contents, err := p.list()
	requireNoError(t, err)
	return contents
}

// awaitKind waits until discovery has a kind, which follows the creation of its CRD.
func (p *importPeer) awaitKind(t fataler, kind string) {
	requireNoError(t, poll.Wait(importPeerTimeout, func() error {
		if !p.resources[kind].Empty() {
			return nil
		}
		return errors.Join(p.discover(), fmt.Errorf("the kind %s is not served", kind))
	}))
}

// reset deletes all objects that the peer did not have at first.
func (p *importPeer) reset(t fataler) {
	ctx, now := context.Background(), metav1.DeleteOptions{GracePeriodSeconds: new(int64(0)), PropagationPolicy: new(metav1.DeletePropagationBackground)}
	const unmark = `{"metadata": {"labels": {"tripod.dev/import": null, "tripod.dev/import-hold": null}, "annotations": null}}`
	for _, name := range []string{"default", "kube-system", "kube-public"} {
		_, err := p.resource(objectID{Kind: "Namespace"}).Patch(ctx, name, types.MergePatchType, []byte(unmark), metav1.PatchOptions{})
		requireNoError(t, err)
	}
	requireNoError(t, poll.Wait(importPeerTimeout, func() error {
		var left []objectID
		for id, o := range p.contents(t) {
			if p.initial[id] != nil || !isLeftByACase(id, o) {
				continue
			}
			left = append(left, id)
			if err := p.resource(id).Delete(ctx, id.Name, now); err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
				return err
			}
		}
		if len(left) > 0 {
			return fmt.Errorf("these objects remain: %v", left)
		}
		return nil
	}, poll.Every(200*time.Millisecond)))
}

// isLeftByACase is false for the objects that the peer creates for itself, and for those that go with their namespace.
func isLeftByACase(id objectID, o *unstructured.Unstructured) bool {
	switch {
	case o.GetAnnotations()[markerKey] != "":
		return true
	case id.Kind == "Secret", id.Kind == "Pod", id.Kind == "Namespace", id.Kind == "AddressPool.network.tripod.dev":
		return true
	}
	return id.Kind == "StorageClass.storage.k8s.io" && id.Name != "local"
}
