package network

import (
	"bytes"
	"encoding/json"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"github.com/vishvananda/netlink"
	"k8s.io/apimachinery/pkg/types"
)

// sandbox is a pod's entry in the cache of the runtime's CNI library (kind cniCacheV1). CRI does not expose this data,
// and pods can spoof what the bridge learns.
type sandbox struct {
	ContainerID, NetworkName string
	CNIArgs                  [][2]string
	CapabilityArgs           struct{ PortMappings []json.RawMessage }
	Result                   json.RawMessage

	cniCacheFile string
}

// podUIDArg is among the CNI arguments of every pod's sandbox, and of no other container.
const podUIDArg = "K8S_POD_UID"

// cniArg returns a CNI argument, or "".
func (s sandbox) cniArg(name string) string {
	for _, a := range s.CNIArgs {
		if a[0] == name {
			return a[1]
		}
	}
	return ""
}

// runningSandboxes returns the pods' sandboxes that still have a link on this host.
func (n *Network) runningSandboxes() []sandbox {
	return slices.DeleteFunc(n.readCachedSandboxes(podUIDArg), func(s sandbox) bool { return s.attachment().hostVeth == nil })
}

// readCachedSandboxes reads the cache entries whose files contain substr. Some may date from before a reboot.
func (n *Network) readCachedSandboxes(substr string) []sandbox {
	return readSandboxFiles(n.cniCacheFiles(), substr)
}

// readPodSandboxes reads the cache entries of one pod. It skips the files that are known to belong to other pods.
func (n *Network) readPodSandboxes(pod types.UID) []sandbox {
	files := slices.DeleteFunc(n.cniCacheFiles(), func(file string) bool {
		owner, known := n.podByCacheFile.Load(file)
		return known && owner != pod
	})
	return slices.DeleteFunc(readSandboxFiles(files, podUIDArg), func(s sandbox) bool {
		owner := types.UID(s.cniArg(podUIDArg))
		n.podByCacheFile.Store(s.cniCacheFile, owner)
		return owner != pod
	})
}

// forgetRemovedCacheFiles bounds podByCacheFile.
func (n *Network) forgetRemovedCacheFiles() {
	files := n.cniCacheFiles()
	for file := range n.podByCacheFile.Range {
		if !slices.Contains(files, file.(string)) {
			n.podByCacheFile.Delete(file)
		}
	}
}

func (n *Network) cniCacheFiles() []string {
	files, _ := filepath.Glob(filepath.Join(n.cfg.resultsDir, "*-eth0")) // The pattern is valid.
	return files
}

func readSandboxFiles(files []string, substr string) (out []sandbox) {
	for _, file := range files {
		s := sandbox{cniCacheFile: file}
		if b, err := os.ReadFile(file); err == nil && bytes.Contains(b, []byte(substr)) && json.Unmarshal(b, &s) == nil {
			out = append(out, s)
		}
	}
	return out
}

// attachment describes how a sandbox is connected to this host.
type attachment struct {
	hostVeth  netlink.Link // the host end of the veth pair; nil if the sandbox is gone
	netnsPath string
	mac       net.HardwareAddr // of the pod's interface
	ips       []netip.Addr
}

func (s sandbox) attachment() (a attachment) {
	var result struct {
		Interfaces []struct{ Name, Sandbox, MAC string }
		IPs        []struct{ Address netip.Prefix }
	}
	if json.Unmarshal(s.Result, &result) != nil {
		return a
	}
	for _, i := range result.Interfaces {
		if i.Name == cniBridge {
			continue
		}
		if i.Sandbox != "" {
			a.netnsPath = i.Sandbox
			if i.Name == "eth0" {
				a.mac, _ = net.ParseMAC(i.MAC) // It stays nil if the plugin reports none.
			}
		} else if l, err := netlink.LinkByName(i.Name); err == nil && l.Type() == "veth" {
			a.hostVeth = l
		}
	}
	for _, ip := range result.IPs {
		a.ips = append(a.ips, ip.Address.Addr())
	}
	return a
}

// LinkOf returns the host end of a pod's veth pair, or nil. It is safe for concurrent use.
func (n *Network) LinkOf(pod types.UID) netlink.Link {
	for _, s := range n.readPodSandboxes(pod) {
		if l := s.attachment().hostVeth; l != nil {
			return l
		}
	}
	return nil
}
