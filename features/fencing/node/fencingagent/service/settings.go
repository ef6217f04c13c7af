package service

import (
	"fmt"

	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

const (
	settingsFile   = "settings.json"
	controldConfig = "/etc/controld/controld.yaml"
)

// settings is what the agent needs from the configuration.
type settings struct {
	StateDir string   `json:"stateDir"`
	Address  string   `json:"address"`
	Port     int      `json:"port"`
	Watchdog string   `json:"watchdog"`
	TCPPorts []uint16 `json:"tcpPorts"`
	UDPPorts []uint16 `json:"udpPorts"`
}

// loadSettings falls back on the settings of the previous process, so that a mistake in noded.yaml cannot make a lease
// expire at the next restart. It then returns the mistake as problem.
func loadSettings(runtimeDir string, load func() (config.Config, error)) (s settings, problem, err error) {
	cfg, err := load()
	if err != nil {
		if fencingagent.LoadJSON(runtimeDir, settingsFile, &s) != nil {
			return s, nil, err
		}
		return s, fmt.Errorf("the fencing agent uses its previous settings: %w: correct the file and run `systemctl restart noded-fencing`", err), nil
	}
	s = settings{
		StateDir: cfg.StateDir, Address: cfg.Address, Port: cfg.Fencing.Port, Watchdog: cfg.Fencing.Watchdog,
		TCPPorts: append(controldPorts(controldConfig), uint16(cfg.Port), uint16(cfg.Fencing.Port)),
		UDPPorts: []uint16{uint16(cfg.Network.VXLANPort), uint16(cfg.Network.VXLANPort + 1)}, // The second is WireGuard's.
	}
	for _, port := range cfg.Fencing.AllowedPorts {
		s.TCPPorts, s.UDPPorts = append(s.TCPPorts, uint16(port)), append(s.UDPPorts, uint16(port))
	}
	return s, fencingagent.SaveJSON(runtimeDir, settingsFile, s), nil
}

// controldPorts returns the ports of the API and of Raft: the defaults, and those of a peer on this host.
func controldPorts(path string) []uint16 {
	const defaultAPIPort, defaultPeerPort = 6443, 2380
	file := struct {
		APIPort  uint16 `json:"apiPort"`
		PeerPort uint16 `json:"peerPort"`
	}{defaultAPIPort, defaultPeerPort}
	if data, err := inputlimit.File.ReadFile(path); err == nil {
		_ = yamlfile.Unmarshal(data, &file) // controld reports an invalid file.
	}
	return []uint16{defaultAPIPort, defaultPeerPort, file.APIPort, file.PeerPort}
}
