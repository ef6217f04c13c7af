package bandwidth

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/rtnetlink"
)

const (
	aliasPrefix  = "bandwidth of pod "
	detourPrefix = "tripodb"
)

func listLinks() ([]netlink.Link, error) {
	links, err := rtnetlink.List(netlink.LinkList)
	if err != nil {
		return nil, fmt.Errorf("look for links that limit the bandwidth of pods: %w", err)
	}
	return links, nil
}

// linkOf finds the host's end of a pod's link; nil without one. CRI does not tell it, and what the bridge has learnt
// is the pod's own word; the files of the runtime's CNI library (kind cniCacheV1) have it.
func linkOf(results string, pod types.UID) netlink.Link {
	files, _ := filepath.Glob(filepath.Join(results, "*-eth0")) // the pattern is sound
	for _, file := range files {
		var cached struct {
			CNIArgs [][2]string
			Result  struct {
				Interfaces []struct{ Name, Sandbox string }
			}
		}
		b, err := os.ReadFile(file)
		if err != nil || !bytes.Contains(b, []byte(pod)) || json.Unmarshal(b, &cached) != nil ||
			!slices.Contains(cached.CNIArgs, [2]string{"K8S_POD_UID", string(pod)}) {
			continue
		}
		for _, i := range cached.Result.Interfaces {
			if l, err := netlink.LinkByName(i.Name); err == nil && i.Sandbox == "" && l.Type() == "veth" {
				return l
			}
		}
	}
	return nil
}

func mark(l netlink.Link, pod types.UID) error {
	if alias := aliasPrefix + string(pod); l.Attrs().Alias != alias {
		if err := netlink.LinkSetAlias(l, alias); err != nil {
			return fmt.Errorf("set the alias of %s: %w", l.Attrs().Name, err)
		}
	}
	return nil
}

// detourName is that of the ifb device for what a pod sends, in the 15 bytes that a link's name may have.
func detourName(pod types.UID) string {
	sum := sha256.Sum256([]byte(pod))
	return fmt.Sprintf("%s%x", detourPrefix, sum[:4])
}

func makeDetour(pod types.UID, mtu int) (netlink.Link, error) {
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.MTU = detourName(pod), mtu
	err := netlink.LinkAdd(&netlink.Ifb{LinkAttrs: attrs})
	var l netlink.Link
	if err == nil || errors.Is(err, unix.EEXIST) {
		l, err = netlink.LinkByName(attrs.Name)
	}
	if err == nil && l.Type() != "ifb" {
		err = unix.EEXIST
	}
	if err == nil {
		err = errors.Join(mark(l, pod), netlink.LinkSetUp(l))
	}
	if err != nil {
		return nil, fmt.Errorf("make the device %s for what it sends: %w: the kernel needs the module ifb", attrs.Name, err)
	}
	return l, nil
}

func removeDetour(name string) error {
	l, err := netlink.LinkByName(name)
	if err == nil && l.Type() == "ifb" {
		err = netlink.LinkDel(l)
	}
	if err != nil && !errors.As(err, &netlink.LinkNotFoundError{}) {
		return fmt.Errorf("remove %s: %w", name, err)
	}
	return nil
}

// Reset removes the devices of all pods, which must be gone.
func Reset() error {
	links, err := listLinks()
	for _, l := range links {
		if name := l.Attrs().Name; strings.HasPrefix(name, detourPrefix) {
			err = errors.Join(err, removeDetour(name))
		}
	}
	return err
}
