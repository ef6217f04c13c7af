//go:build system

package overload

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	internalapi "k8s.io/cri-api/pkg/apis"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/internal/kube/watchmux"
	"github.com/tripod-cluster/tripod/nodeagent/node"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
	"github.com/tripod-cluster/tripod/nodeagent/status"
)

// nodeAddress is the test's own address on the peers' network.
var nodeAddress = netip.MustParseAddr("198.51.100.254")

// simulatedNode keeps its Node, its Lease and the status of one pod, and watches what noded watches for its Services.
type simulatedNode struct {
	name  string
	podIP string
	peers *peers.Set
	kill  func()

	killed   atomic.Bool
	renewals atomic.Int64
	peerLog  lockedBuffer // the handshakes and the changes of the peer
}

type lockedBuffer struct {
	mu   sync.Mutex
	text []byte
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.text = append(b.text, p...)
	return len(p), nil
}

// take returns and removes the text.
func (b *lockedBuffer) take() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	text := string(b.text)
	b.text = nil
	return text
}

func (n *simulatedNode) start(t *testing.T, addresses []string, roots *x509.CertPool, certificate tls.Certificate) {
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	log := slog.New(slog.DiscardHandler)
	kubelet, err := net.ListenTCP("tcp", &net.TCPAddr{IP: nodeAddress.AsSlice()}) // The kernel's backlog holds the peers' probes.
	must(t, err)
	n.peers, err = peers.New()
	must(t, err)
	must(t, n.peers.Update(addresses))
	feed := nodefeed.NewReceiver(log)
	var lastRenewal atomic.Pointer[time.Time]
	transport := peers.NewClient(peers.ClientConfig{
		Set: n.peers, Certificate: func() (*tls.Certificate, error) { return &certificate, nil },
		Logger: slog.New(slog.NewTextHandler(&n.peerLog, &slog.HandlerOptions{Level: slog.LevelDebug})),
		Roots:  func() *x509.CertPool { return roots },
		Wrap:   nodefeed.NewWriteClient(feed).Wrap,
		SkipCheck: func(int) bool { // as noded does with up to 250 nodes
			last := lastRenewal.Load()
			return last != nil && time.Since(*last) < 25*time.Second && len(n.peers.InUse()) <= 1 && feed.PeerReadyWithin(0)
		},
	})
	n.kill = func() {
		n.killed.Store(true)
		cancel()
		_ = kubelet.Close() // It may be closed already.
		transport.CloseConnections()
	}
	t.Cleanup(n.kill)
	conf, watches := transport.Config("noded/simulated"), &watchmux.Demux{}
	feed.CarryWatches(watches)
	conf.Wrap(watches.Wrap)
	client, err := kubernetes.NewForConfig(conf)
	must(t, err)
	manager, err := node.New(node.Config{
		Name: n.name, Client: client, IPs: func() []netip.Addr { return []netip.Addr{nodeAddress} }, DaemonPort: int32(kubelet.Addr().(*net.TCPAddr).Port),
		MaxPods: 110, RootDir: t.TempDir(), Runtime: idleRuntime{}, Log: log,
		LeaseRenewed: func(string) {
			n.renewals.Add(1)
			lastRenewal.Store(new(time.Now()))
		},
	})
	must(t, err)
	statuses := status.NewManager(client, log, nil)

	selecting := func(field string) informers.SharedInformerFactory {
		return informers.NewSharedInformerFactoryWithOptions(client, 0, informers.WithTweakListOptions(func(o *metav1.ListOptions) { o.FieldSelector = field + "=" + n.name }))
	}
	watch(ctx, t, selecting("metadata.name").Core().V1().Nodes().Informer(), manager.Told)
	watch(ctx, t, selecting("spec.nodeName").Core().V1().Pods().Informer(), func(pod *corev1.Pod) {
		running := pod.Status.DeepCopy()
		running.Phase, running.PodIP, running.PodIPs = corev1.PodRunning, n.podIP, []corev1.PodIP{{IP: n.podIP}}
		status.SetCondition(running, corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionTrue}, time.Now())
		statuses.Set(pod, *running)
	})
	all := informers.NewSharedInformerFactory(client, 0)
	all.Core().V1().Services().Informer()
	all.Discovery().V1().EndpointSlices().Informer()
	all.Start(ctx.Done())
	go feed.NewInformer(client.CoreV1()).RunWithContext(ctx)
	go transport.Run(ctx, 15*time.Second)
	go manager.Run(ctx)
	go statuses.Run(ctx)
}

// watch runs the informer, and passes each version of its objects to handle.
func watch[T metav1.Object](ctx context.Context, t *testing.T, informer cache.SharedIndexInformer, handle func(T)) {
	_, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: func(o any) { handle(o.(T)) }, UpdateFunc: func(_, o any) { handle(o.(T)) }})
	must(t, err)
	go informer.RunWithContext(ctx)
}

// idleRuntime is a healthy container runtime without images.
type idleRuntime struct {
	internalapi.RuntimeService
	internalapi.ImageManagerService
}

func (idleRuntime) Close(context.Context) error { return nil }

func (idleRuntime) Status(context.Context, bool) (*runtimeapi.StatusResponse, error) {
	return &runtimeapi.StatusResponse{}, nil
}

func (idleRuntime) Version(context.Context, string) (*runtimeapi.VersionResponse, error) {
	return &runtimeapi.VersionResponse{RuntimeName: "simulated", RuntimeVersion: "1"}, nil
}

func (idleRuntime) ImageFsInfo(context.Context) (*runtimeapi.ImageFsInfoResponse, error) {
	return &runtimeapi.ImageFsInfoResponse{}, nil
}

func (idleRuntime) ListImages(context.Context, *runtimeapi.ImageFilter) ([]*runtimeapi.Image, error) {
	return nil, nil
}
