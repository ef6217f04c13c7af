//go:build cluster

package site

import (
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"oras.land/oras-go/v2/registry/remote"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const (
	nodeCount    = 10
	registryHost = nodeCount + 1
)

// buildLargeImage builds a new 200 MB image and returns the path of its archive.
func (s site) buildLargeImage() string {
	root := s.TempDir()
	f, err := os.Create(filepath.Join(root, "noise"))
	testbed.Must(s, err)
	_, err = io.CopyN(f, rand.Reader, 194e6)
	testbed.Must(s, err)
	testbed.Must(s, f.Close())
	archive := filepath.Join(s.TempDir(), "large.tar")
	for _, c := range [][]string{{"cp", filepath.Join(s.State, "web"), root}, {filepath.Join(s.State, "pack"), "-o", archive, "-name", "large.example/large:1", "-root", root, "-entrypoint", "/web"}} {
		if out, err := exec.Command(c[0], c[1:]...).CombinedOutput(); err != nil {
			s.Fatalf("%v: %s", err, out)
		}
	}
	return archive
}

// linkCounters returns the megabytes that each host has sent and received.
func (s site) linkCounters() (sent, received []int) {
	for host := 1; host <= registryHost; host++ {
		f := strings.Fields(s.Host(host).Run(s, "cd /sys/class/net/eth0/statistics; cat tx_bytes rx_bytes"))
		out, _ := strconv.Atoi(f[0])
		in, _ := strconv.Atoi(f[1])
		sent, received = append(sent, out/1e6), append(received, in/1e6)
	}
	return sent, received
}

func measureParallelPulls(s site) {
	testbed.Must(s, s.Fleet.Up(s.Context(), registryHost))
	s.joinBareHosts(1, 5, 6, 7)
	s.joinBareHosts(1, 8, 9, 10)
	debs, err := filepath.Glob(filepath.Join(s.State, "registry/*.deb"))
	testbed.Must(s, err)
	for _, deb := range debs {
		s.copyToHost(registryHost, "registry/"+filepath.Base(deb))
	}
	s.Host(registryHost).Run(s, fmt.Sprintf(`%s /srv/*.deb; echo '{version: 0.1, storage: {filesystem: {rootdirectory: /var/lib/docker-registry}}, http: {addr: ":5000"}}' >/etc/docker/registry/config.yml
		systemctl restart docker-registry`, aptInstallCommand))
	one, err := remote.NewRepository(s.Host(registryHost).Addr() + ":5000/large")
	testbed.Must(s, err)
	one.PlainHTTP, one.Client = true, &http.Client{Transport: &http.Transport{DialContext: s.Fleet.Dial}}
	for _, to := range []*remote.Repository{one, s.repository("supply.example/large", s.pusherToken())} {
		archive := s.buildLargeImage()
		testbed.Await(s, "the push", func() error { return s.push(archive, to) })
	}
	s.awaitHealthy()

	const shape = "tc qdisc replace dev %s root tbf rate 100mbit burst 256kb latency 50ms"
	for host := 1; host <= registryHost; host++ {
		s.Host(host).Run(s, fmt.Sprintf(shape+`; mkdir -p /etc/containerd/certs.d/registry.example; echo '[host."http://%s:5000"]' >/etc/containerd/certs.d/registry.example/hosts.toml`, "eth0", s.Host(registryHost).Addr()))
		_, err := s.Fleet.Run(s.Context(), strings.Fields(fmt.Sprintf(shape, "v"+s.Host(host).Name()))...)
		testbed.Must(s, err)
	}
	var took []time.Duration
	for _, from := range []string{"supply", "registry"} {
		sentBefore, receivedBefore := s.linkCounters()
		began := time.Now()
		s.Apply(s, "default", fmt.Sprintf(`{apiVersion: apps/v1, kind: DaemonSet, metadata: {name: %s}, spec: {selector: {matchLabels: {app: %[1]s}},
			template: {metadata: {labels: {app: %[1]s}}, spec: {containers: [{name: c, image: "%[1]s.example/large:1"}]}}}}`, from))
		s.Host(1).Run(s, fmt.Sprintf("kubectl wait daemonset/%s --for=jsonpath='{.status.numberReady}'=%d --timeout=10m", from, nodeCount))
		took = append(took, time.Since(began))
		sent, received := s.linkCounters()
		for i := range sent {
			sent[i], received[i] = sent[i]-sentBefore[i], received[i]-receivedBefore[i]
		}
		s.Logf("figure: from the %s: %s; MB by host (1-3 peers, %d the registry): sent %v, received %v", from, took[len(took)-1].Round(time.Second), registryHost, sent, received)
	}
	s.Logf("figure: the supply is %.1f times as fast", took[1].Seconds()/took[0].Seconds())
}
