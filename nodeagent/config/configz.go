package config

// Configz is the configuration as served at /configz. Clients decode it as a KubeletConfiguration, so shared keys have
// kubelet's types, and kubelet's keys for host locations are added.
type Configz struct {
	Config
	MemoryThrottlingFactor   float64 `json:"memoryThrottlingFactor,omitempty"`
	ContainerRuntimeEndpoint string  `json:"containerRuntimeEndpoint"`
	PodLogsDir               string  `json:"podLogsDir"`
	CgroupsPerQOS            bool    `json:"cgroupsPerQOS"`
}

// Configz returns c with the values that the agent detected or chose at run time.
func (c Config) Configz(cgroupDriver, podLogsDir string) Configz {
	c.CgroupDriver = cgroupDriver
	factor, _ := c.ThrottlingFactor() // it was checked when it was read
	return Configz{Config: c, MemoryThrottlingFactor: factor, ContainerRuntimeEndpoint: c.CRIEndpoint, PodLogsDir: podLogsDir, CgroupsPerQOS: true}
}
