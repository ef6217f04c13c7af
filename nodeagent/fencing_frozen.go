package nodeagent

// FrozenPods returns how many pods are frozen because the node's fencing lease has expired.
func (a *Agent) FrozenPods() int { return a.fencing.FrozenPods() }
