package schedule

// DisturbsPods reports whether the step may stop the pods of its hosts, or take them out of their Services. No fault of
// controld may, and neither may a restart of noded or containerd.
func (s Step) DisturbsPods() bool {
	kind, _ := KindByName(s.Action)
	return kind.ExpiresLease || kind.StopsSite || s.Action == "pause" && s.Argument != "controld"
}

// ChangedWorkloads returns the workloads whose pods the step asks to delete, or whose clients it redirects.
func (s Step) ChangedWorkloads() []string {
	switch s.Action {
	case "rollout", "scale":
		return []string{s.Argument}
	case "force-delete":
		return []string{"ledger"}
	case "edit-service", "lose-second-link":
		return []string{"web"}
	case "drain", "restore":
		return []string{"web", "ledger", "archive", "singleton"}
	case "delete-namespace", "delete-pvc":
		return []string{"archive"}
	}
	return nil
}
