package daemon

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"syscall"

	"github.com/tripod-cluster/tripod/api/preflight"
	"github.com/tripod-cluster/tripod/dataplane/modes"
	networksnode "github.com/tripod-cluster/tripod/features/networks/node"
	readdressnode "github.com/tripod-cluster/tripod/features/readdress/node"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
	"github.com/tripod-cluster/tripod/nodeagent"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
	"github.com/tripod-cluster/tripod/nodeagent/node"
	"github.com/tripod-cluster/tripod/nodeagent/providers"
)

// Check validates a parsed configuration against this host's resources and features. `noded join` fails on its errors.
func Check(c config.Config) error {
	if c.OCIRuntime != bootstrap.Crun {
		return validateConfig(c, nil)
	}
	return errors.Join(validateConfig(c, nil), bootstrap.CheckCrun(context.Background(), c.CgroupDriver))
}

// validateConfig is the part of Check that a running node repeats, for a host whose runtime keeps its images in imageDirs.
func validateConfig(c config.Config, imageDirs []string) error {
	capacity, _ := c.CapacityList() // checked when the file was read
	reserved, _ := c.ReservedList()
	k := withPodSettings(c, nodeagent.Config{})
	host := node.Config{RootDir: c.StateDir, MaxPods: c.MaxPods, Capacity: capacity, Reserved: reserved, EvictionHard: k.EvictionHard, Eviction: k.Eviction}
	err := errors.Join(node.CheckReserved(host), node.CheckThresholds(host, imageDirs))
	if (k.ProtectMemory || k.ThrottleMemory > 0) && !cgroups.Unified() {
		err = errors.Join(err, errors.New("memoryReservationPolicy and memoryThrottlingFactor need cgroup v2, and this host has v1"))
	}
	if k.LimitedSwap && !cgroups.LimitsSwap() {
		err = errors.Join(err, errors.New("memorySwap.swapBehavior: LimitedSwap needs cgroup v2 with swap accounting, which this host lacks: set NoSwap, or boot the host with both enabled"))
	}
	_, unusable := loadCredentialProviders(c)
	ignored := yamlfile.CheckCaseInsensitiveFiles(providers.ConfigFiles(c.ImageCredentialProviderConfig)...)
	return errors.Join(err, unusable, ignored, checkResourceManagerPolicies(c), checkListenAddress(c), checkPorts(c), checkProxyPorts(c))
}

func checkListenAddress(c config.Config) error {
	if address, err := netip.ParseAddr(c.Address); err == nil && address.IsGlobalUnicast() && !readdressnode.IsLocalAddress(address) {
		return fmt.Errorf("address: this host does not have %s: set one of its addresses, or remove the key", address)
	}
	return nil
}

// apiListensOnLoopback reports whether the kubelet API occupies its port on 127.0.0.1.
func apiListensOnLoopback(c config.Config) bool {
	return slices.Contains([]string{"", "0.0.0.0", "::", "127.0.0.1"}, c.Address)
}

// checkPorts rejects a conflict between the two listeners without which noded exits.
func checkPorts(c config.Config) error {
	if c.Port == c.HealthPort && apiListensOnLoopback(c) {
		return fmt.Errorf("port and healthPort are both %d: change one of them", c.Port)
	}
	return nil
}

func checkProxyPorts(c config.Config) error {
	switch health, status := c.Proxy.HealthPort, c.Proxy.StatusPort; {
	case c.Proxy.Mode == "none":
	case health != 0 && slices.Contains([]int{c.Port, c.HealthPort, status}, health):
		return fmt.Errorf("proxy.healthPort: another key also has the port %d: change one of them", health)
	case status != 0 && (status == c.HealthPort || status == c.Port && apiListensOnLoopback(c)):
		return fmt.Errorf("proxy.statusPort: another key also has the port %d: change one of them", status)
	}
	return nil
}

// checkNodeName rejects a configuration whose nodeName differs from the name that this host joined with.
func checkNodeName(c config.Config, name string) error {
	if c.NodeName != "" && c.NodeName != name {
		return fmt.Errorf("nodeName is %s in the configuration, but this host joined as %s: correct the configuration, or run `noded reset` and join again", c.NodeName, name)
	}
	return nil
}

// configValidator checks noded.yaml against the running node.
type configValidator struct {
	node      *feature.Node
	networks  *networksnode.Manager
	imageDirs func() []string
}

// checkConfigForNextStart reads the configuration file as the next start would. It returns the keys that differ from the running
// configuration, warnings about settings that cannot be applied, and any error that would prevent the start.
func (v configValidator) checkConfigForNextStart() (changed []string, warnings, err error) {
	c, err := v.node.LoadConfig()
	if err != nil {
		return nil, nil, err
	}
	all := []error{c.Doubts, validateConfig(c, v.imageDirs())}
	if nets := v.networks.Reported(); nets != nil {
		all = append(all, c.NetworkWarnings(*nets)...)
	}
	return config.Changed(v.node.Config(), c), errors.Join(all...), checkStartAs(c, v.node.Name)
}

// CheckStart returns the errors in a parsed configuration that would prevent noded from starting on this node, or else
// those about which it would warn. It skips the checks against the host if there is no readable node certificate,
// because the file may be meant for another host.
func CheckStart(c config.Config) error {
	if _, err := os.Stat(c.StateDir + "/"); errors.Is(err, syscall.ENOTDIR) {
		return fmt.Errorf("stateDir: %s is not a directory: name a directory, or remove the key", c.StateDir)
	}
	pair, err := bootstrap.Paths{Root: c.StateDir}.LoadClient()
	if err != nil {
		return errors.Join(c.Doubts, checkPorts(c), checkProxyPorts(c))
	}
	name, err := bootstrap.NodeName(pair)
	if err != nil {
		return err
	}
	if err := checkStartAs(c, name); err != nil {
		return err
	}
	return errors.Join(c.Doubts, Check(c),
		preflight.PortConflict("noded", "port", c.APIAddress()), preflight.PortConflict("noded", "healthPort", c.HealthAddress()))
}

func checkStartAs(c config.Config, nodeName string) error {
	return errors.Join(checkNodeName(c, nodeName), checkPorts(c), modes.Usable(c.Proxy.Mode), checkResourceManagerPolicies(c))
}
