package bandwidth

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/host/rtnetlink"
)

const (
	linkAliasPrefix = "bandwidth of pod "
	ifbPrefix       = "tripodb"
)

func listLinks() ([]netlink.Link, error) {
	links, err := rtnetlink.List(netlink.LinkList)
	if err != nil {
		return nil, fmt.Errorf("look for links that limit the bandwidth of pods: %w", err)
	}
	return links, nil
}

func setPodAlias(l netlink.Link, pod types.UID) error {
	if alias := linkAliasPrefix + string(pod); l.Attrs().Alias != alias {
		if err := netlink.LinkSetAlias(l, alias); err != nil {
			return fmt.Errorf("set the alias of %s: %w", l.Attrs().Name, err)
		}
	}
	return nil
}

// ifbName returns the name of the ifb device for a pod's egress, within the 15-byte limit for link names.
func ifbName(pod types.UID) string {
	sum := sha256.Sum256([]byte(pod))
	return fmt.Sprintf("%s%x", ifbPrefix, sum[:4])
}

func ensureIFB(pod types.UID, mtu int) (netlink.Link, error) {
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.MTU = ifbName(pod), mtu
	err := netlink.LinkAdd(&netlink.Ifb{LinkAttrs: attrs})
	var l netlink.Link
	if err == nil || errors.Is(err, unix.EEXIST) {
		l, err = netlink.LinkByName(attrs.Name)
	}
	if err == nil && l.Type() != "ifb" {
		err = unix.EEXIST
	}
	if err == nil {
		err = errors.Join(setPodAlias(l, pod), netlink.LinkSetUp(l))
	}
	if err != nil {
		return nil, fmt.Errorf("create the device %s for the pod's egress: %w: the kernel needs the module ifb", attrs.Name, err)
	}
	return l, nil
}

func removeIFB(name string) error {
	l, err := netlink.LinkByName(name)
	if err == nil && l.Type() == "ifb" {
		err = netlink.LinkDel(l)
	}
	if err != nil && !errors.As(err, &netlink.LinkNotFoundError{}) {
		return fmt.Errorf("remove %s: %w", name, err)
	}
	return nil
}

// Reset removes all pods' ifb devices. The pods must already be stopped.
func Reset() error {
	links, err := listLinks()
	for _, l := range links {
		if name := l.Attrs().Name; strings.HasPrefix(name, ifbPrefix) {
			err = errors.Join(err, removeIFB(name))
		}
	}
	return err
}
