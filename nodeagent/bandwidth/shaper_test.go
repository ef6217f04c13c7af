package bandwidth

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/dataplane/nettest"
)

func TestMain(m *testing.M) { nettest.Main(m) }

func podWithBandwidthLimits(in, out string) *v1.Pod {
	a := map[string]string{ingressAnnotation: in, egressAnnotation: out}
	maps.DeleteFunc(a, func(_, v string) bool { return v == "" })
	return &v1.Pod{ObjectMeta: metav1.ObjectMeta{UID: "uid-1", Annotations: a}}
}

func TestParsePodLimits_ReturnsBitsPerSecond(t *testing.T) {
	for text, want := range map[string]uint64{"1k": 125, "10M": 1250000, "1Mi": 131072, "0.8G": 1e8, "8e6": 1e6, "1P": 125e12,
		"999": 0, "10m": 0, "-1M": 0, "2P": 0, "10Mbit": 0, "10MB": 0, " ": 0, "1e999999999": 0} {
		got, err := parsePodLimits(podWithBandwidthLimits("", text))
		if got != (bandwidthLimits{egress: want}) || strings.Contains(fmt.Sprint(err), egressAnnotation) != (want == 0) {
			t.Errorf("%q: got %v, %v; want %d bytes per second (0 means an error)", text, got, err, want)
		}
	}
}

// fixture is a pod whose host is the test's network namespace.
type fixture struct {
	*Shaper
	t                 *testing.T
	hostConn, podConn net.Conn
	otherCNIConfig    string
	warnings          []string
}

func (r *fixture) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func linkAttrs(name string) netlink.LinkAttrs {
	a := netlink.NewLinkAttrs()
	a.Name = name
	return a
}

func bringLinkUp(name string, last byte) error {
	l, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	return errors.Join(netlink.AddrAdd(l, &netlink.Addr{IPNet: &net.IPNet{IP: net.IP{192, 0, 2, last}, Mask: net.CIDRMask(24, 32)}}), netlink.LinkSetUp(l))
}

func newFixture(t *testing.T) *fixture {
	r := &fixture{t: t}
	l, err := net.Listen("tcp4", ":8080")
	r.must(err)
	defer l.Close()
	thread, done := make(chan int), make(chan error)
	go func() {
		runtime.LockOSThread() // and never unlocked: the thread ends with its namespace
		done <- unix.Unshare(unix.CLONE_NEWNET)
		thread <- unix.Gettid()
		<-thread
		err := bringLinkUp("eth0", 2)
		if err == nil {
			r.podConn, err = net.DialTimeout("tcp4", "192.0.2.1:8080", time.Minute)
		}
		done <- err
	}()
	r.must(<-done)
	bridge, veth := &netlink.Bridge{LinkAttrs: linkAttrs("cni0")}, &netlink.Veth{LinkAttrs: linkAttrs("veth1"), PeerName: "eth0", PeerNamespace: netlink.NsPid(<-thread)}
	r.must(errors.Join(netlink.LinkAdd(bridge), netlink.LinkAdd(veth), netlink.LinkSetMaster(veth, bridge), netlink.LinkSetUp(veth), bringLinkUp("cni0", 1)))
	close(thread)
	r.must(<-done)
	r.hostConn, err = l.Accept()
	r.must(err)
	t.Cleanup(func() {
		r.must(errors.Join(netlink.LinkDel(veth), netlink.LinkDel(bridge), r.hostConn.Close(), r.podConn.Close(), Reset()))
	})
	link := func(pod types.UID) netlink.Link {
		l, _ := netlink.LinkByName(strings.Replace(string(pod), "uid-", "veth", 1)) // l is nil on error.
		return l
	}
	r.startShaper(Config{Link: link, Other: func() string { return r.otherCNIConfig }, Warn: func(_ *v1.Pod, why string) { r.warnings = append(r.warnings, why) }})
	return r
}

func (r *fixture) startShaper(cfg Config) {
	var err error
	r.Shaper, err = New(cfg)
	r.must(err)
}

func (r *fixture) measureTransferTime(from, to net.Conn, size int) time.Duration {
	r.t.Helper()
	began := time.Now()
	r.must(to.SetReadDeadline(began.Add(time.Minute)))
	go func() { _, _ = from.Write(make([]byte, size)) }() // The reader detects any failure.
	_, err := io.CopyN(io.Discard, to, int64(size))
	r.must(err)
	return time.Since(began)
}

// expectLimited checks that 50 kB take at least 0.3 s, as they do at 1 Mbit/s after the burst. Load only adds time.
func (r *fixture) expectLimited(from, to net.Conn) {
	r.t.Helper()
	if took := r.measureTransferTime(from, to, 50000); took < 290*time.Millisecond {
		r.t.Errorf("50 kB from %s took %s, want at least 290ms", from.LocalAddr(), took)
	}
}

// expectUnlimited sends more data than could arrive before the deadline at 1 Mbit/s.
func (r *fixture) expectUnlimited(from, to net.Conn) {
	r.t.Helper()
	r.measureTransferTime(from, to, 10<<20)
}

func (r *fixture) expectWarning(what string) {
	r.t.Helper()
	if len(r.warnings) != min(len(what), 1) || !strings.Contains(fmt.Sprint(r.warnings), what) {
		r.t.Errorf("got warnings %q, want %q", r.warnings, what)
	}
	r.warnings = nil
}

func (r *fixture) expectNoIFB() {
	r.t.Helper()
	if _, err := netlink.LinkByName(ifbName("uid-1")); err == nil {
		r.t.Error("the pod's ifb device still exists")
	}
}

func TestShaper_FollowsAnnotations(t *testing.T) {
	r := newFixture(t)
	r.must(r.Admit(t.Context(), podWithBandwidthLimits("1M", ""), nil))
	r.expectLimited(r.hostConn, r.podConn)
	r.expectUnlimited(r.podConn, r.hostConn)
	r.must(r.Refresh(t.Context(), podWithBandwidthLimits("1P", "1M")))
	r.expectUnlimited(r.hostConn, r.podConn)
	r.expectLimited(r.podConn, r.hostConn)

	r.must(Reset()) // Simulate the external removal of the ifb device.
	r.must(r.Refresh(t.Context(), podWithBandwidthLimits("1k", "1M")))
	r.measureTransferTime(r.hostConn, r.podConn, 1500)
	r.must(r.Refresh(t.Context(), podWithBandwidthLimits("1M", "1M")))
	for range 2 {
		r.must(r.Refresh(t.Context(), podWithBandwidthLimits("1M", "fast")))
	}
	r.expectWarning(`"fast"`)
	r.expectLimited(r.podConn, r.hostConn)

	r.startShaper(r.cfg) // The annotations were removed while noded was down.
	r.must(r.Refresh(t.Context(), podWithBandwidthLimits("", "")))
	r.expectUnlimited(r.hostConn, r.podConn)
	r.expectUnlimited(r.podConn, r.hostConn)
	r.expectNoIFB()
	r.expectWarning("")
}

func TestShaper_ReleaseAfterRestart(t *testing.T) {
	r := newFixture(t)
	r.must(r.Admit(t.Context(), podWithBandwidthLimits("", "1M"), nil))
	r.startShaper(r.cfg)
	if got := r.Pods(); !slices.Equal(got, []types.UID{"uid-1"}) {
		t.Errorf("Pods = %v, want uid-1", got)
	}
	r.must(errors.Join(r.Release(t.Context(), "uid-1"), r.Release(t.Context(), "never-limited")))
	r.expectNoIFB()
}

func TestShaper_FailureOnlyWarns(t *testing.T) {
	r := newFixture(t)
	r.otherCNIConfig = "10-calico.conflist"
	r.must(r.Admit(t.Context(), podWithBandwidthLimits("1M", "1M"), nil))
	r.expectWarning(r.otherCNIConfig)
	r.expectUnlimited(r.hostConn, r.podConn)

	r.otherCNIConfig = ""
	taken := &netlink.Bridge{LinkAttrs: linkAttrs(ifbName("uid-1"))} // Occupy the name, so that creating the ifb fails.
	r.must(netlink.LinkAdd(taken))
	r.must(r.Admit(t.Context(), podWithBandwidthLimits("1M", "1M"), nil))
	r.expectWarning("module ifb")
	r.expectLimited(r.hostConn, r.podConn)
	r.expectUnlimited(r.podConn, r.hostConn)
	r.must(errors.Join(r.Release(t.Context(), "uid-1"), netlink.LinkDel(taken)))

	unknown := podWithBandwidthLimits("1M", "")
	unknown.UID = "uid-2"
	r.must(r.Admit(t.Context(), unknown, nil))
	r.expectWarning("not in the runtime's CNI results")
}
