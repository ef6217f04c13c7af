package config

// Shown is the configuration as /configz has it. Programs read that as kubelet's, so a key that kubelet has too has
// kubelet's type, and those of kubelet's that say where things are on the host are added.
type Shown struct {
	Config
	MemoryThrottlingFactor   float64 `json:"memoryThrottlingFactor,omitempty"`
	ContainerRuntimeEndpoint string  `json:"containerRuntimeEndpoint"`
	PodLogsDir               string  `json:"podLogsDir"`
	CgroupsPerQOS            bool    `json:"cgroupsPerQOS"`
}

// Shown is c with what the agent has found out or chosen.
func (c Config) Shown(cgroupDriver, podLogsDir string) Shown {
	c.CgroupDriver = cgroupDriver
	factor, _ := c.ThrottlingFactor() // it was checked when it was read
	return Shown{Config: c, MemoryThrottlingFactor: factor, ContainerRuntimeEndpoint: c.CRIEndpoint, PodLogsDir: podLogsDir, CgroupsPerQOS: true}
}
