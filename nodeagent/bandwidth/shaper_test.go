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

func annotated(in, out string) *v1.Pod {
	a := map[string]string{ingressAnnotation: in, egressAnnotation: out}
	maps.DeleteFunc(a, func(_, v string) bool { return v == "" })
	return &v1.Pod{ObjectMeta: metav1.ObjectMeta{UID: "uid-1", Annotations: a}}
}

func TestRatesAreBitsASecond(t *testing.T) {
	for text, want := range map[string]uint64{"1k": 125, "10M": 1250000, "1Mi": 131072, "0.8G": 1e8, "8e6": 1e6, "1P": 125e12,
		"999": 0, "10m": 0, "-1M": 0, "2P": 0, "10Mbit": 0, "10MB": 0, " ": 0, "1e999999999": 0} {
		got, err := limitsOf(annotated("", text))
		if got != (limits{out: want}) || strings.Contains(fmt.Sprint(err), egressAnnotation) != (want == 0) {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
}

// rig is a pod, with the test's namespace as its host.
type rig struct {
	*Shaper
	t         *testing.T
	host, pod net.Conn
	other     string
	warned    []string
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func named(name string) netlink.LinkAttrs {
	a := netlink.NewLinkAttrs()
	a.Name = name
	return a
}

func up(name string, last byte) error {
	l, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	return errors.Join(netlink.AddrAdd(l, &netlink.Addr{IPNet: &net.IPNet{IP: net.IP{192, 0, 2, last}, Mask: net.CIDRMask(24, 32)}}), netlink.LinkSetUp(l))
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t}
	l, err := net.Listen("tcp4", ":8080")
	r.must(err)
	defer l.Close()
	thread, done := make(chan int), make(chan error)
	go func() {
		runtime.LockOSThread() // and never unlocked: the thread ends with its namespace
		done <- unix.Unshare(unix.CLONE_NEWNET)
		thread <- unix.Gettid()
		<-thread
		err := up("eth0", 2)
		if err == nil {
			r.pod, err = net.DialTimeout("tcp4", "192.0.2.1:8080", time.Minute)
		}
		done <- err
	}()
	r.must(<-done)
	bridge, veth := &netlink.Bridge{LinkAttrs: named("cni0")}, &netlink.Veth{LinkAttrs: named("veth1"), PeerName: "eth0", PeerNamespace: netlink.NsPid(<-thread)}
	r.must(errors.Join(netlink.LinkAdd(bridge), netlink.LinkAdd(veth), netlink.LinkSetMaster(veth, bridge), netlink.LinkSetUp(veth), up("cni0", 1)))
	close(thread)
	r.must(<-done)
	r.host, err = l.Accept()
	r.must(err)
	t.Cleanup(func() {
		r.must(errors.Join(netlink.LinkDel(veth), netlink.LinkDel(bridge), r.host.Close(), r.pod.Close(), Reset()))
	})
	link := func(pod types.UID) netlink.Link {
		l, _ := netlink.LinkByName(strings.Replace(string(pod), "uid-", "veth", 1)) // nil then
		return l
	}
	r.start(Config{Link: link, Other: func() string { return r.other }, Warn: func(_ *v1.Pod, why string) { r.warned = append(r.warned, why) }})
	return r
}

func (r *rig) start(cfg Config) {
	var err error
	r.Shaper, err = New(cfg)
	r.must(err)
}

func (r *rig) send(from, to net.Conn, size int) time.Duration {
	r.t.Helper()
	began := time.Now()
	r.must(to.SetReadDeadline(began.Add(time.Minute)))
	go func() { _, _ = from.Write(make([]byte, size)) }() // the reader misses it
	_, err := io.CopyN(io.Discard, to, int64(size))
	r.must(err)
	return time.Since(began)
}

// held: 50 kB take 0.3 s at 1M, after the burst. A busy machine only adds to that.
func (r *rig) held(from, to net.Conn) {
	r.t.Helper()
	if took := r.send(from, to, 50000); took < 290*time.Millisecond {
		r.t.Errorf("50 kB from %s in %s", from.LocalAddr(), took)
	}
}

// free: at 1M this would not arrive before the deadline.
func (r *rig) free(from, to net.Conn) {
	r.t.Helper()
	r.send(from, to, 10<<20)
}

func (r *rig) said(what string) {
	r.t.Helper()
	if len(r.warned) != min(len(what), 1) || !strings.Contains(fmt.Sprint(r.warned), what) {
		r.t.Errorf("warned of %q, want %q", r.warned, what)
	}
	r.warned = nil
}

func (r *rig) nothingLeft() {
	r.t.Helper()
	if _, err := netlink.LinkByName(detourName("uid-1")); err == nil {
		r.t.Error("the pod's device is left")
	}
}

func TestLimitsFollowTheAnnotations(t *testing.T) {
	r := newRig(t)
	r.must(r.Admit(t.Context(), annotated("1M", ""), nil))
	r.held(r.host, r.pod)
	r.free(r.pod, r.host)
	r.must(r.Refresh(t.Context(), annotated("1P", "1M")))
	r.free(r.host, r.pod)
	r.held(r.pod, r.host)

	r.must(Reset()) // somebody removes the device
	r.must(r.Refresh(t.Context(), annotated("1k", "1M")))
	r.send(r.host, r.pod, 1500)
	r.must(r.Refresh(t.Context(), annotated("1M", "1M")))
	for range 2 {
		r.must(r.Refresh(t.Context(), annotated("1M", "fast")))
	}
	r.said(`"fast"`)
	r.held(r.pod, r.host)

	r.start(r.cfg) // they were removed while noded was away
	r.must(r.Refresh(t.Context(), annotated("", "")))
	r.free(r.host, r.pod)
	r.free(r.pod, r.host)
	r.nothingLeft()
	r.said("")
}

func TestAPodThatWentMeanwhileLeavesNothing(t *testing.T) {
	r := newRig(t)
	r.must(r.Admit(t.Context(), annotated("", "1M"), nil))
	r.start(r.cfg)
	if got := r.Pods(); !slices.Equal(got, []types.UID{"uid-1"}) {
		t.Errorf("pods: %v", got)
	}
	r.must(errors.Join(r.Release(t.Context(), "uid-1"), r.Release(t.Context(), "never-limited")))
	r.nothingLeft()
}

func TestAPodRunsWithoutWhatTheHostCannotDo(t *testing.T) {
	r := newRig(t)
	r.other = "10-calico.conflist"
	r.must(r.Admit(t.Context(), annotated("1M", "1M"), nil))
	r.said(r.other)
	r.free(r.host, r.pod)

	r.other = ""
	taken := &netlink.Bridge{LinkAttrs: named(detourName("uid-1"))} // so that there can be no ifb
	r.must(netlink.LinkAdd(taken))
	r.must(r.Admit(t.Context(), annotated("1M", "1M"), nil))
	r.said("module ifb")
	r.held(r.host, r.pod)
	r.free(r.pod, r.host)
	r.must(errors.Join(r.Release(t.Context(), "uid-1"), netlink.LinkDel(taken)))

	unknown := annotated("1M", "")
	unknown.UID = "uid-2"
	r.must(r.Admit(t.Context(), unknown, nil))
	r.said("names its link")
}
