package apiserver

// ReconcileHardened lets tests add the objects of a hardened cluster to the server that they share.
var ReconcileHardened = reconcileHardened

// ControllerToken returns a controller's token even if the server is not hardened.
func (s *Server) ControllerToken(user string) string { return s.internal.controllerSecret + user }

// EnsureBootstrap lets tests repeat the post-start hook, as the restart of a peer does.
var EnsureBootstrap = ensureBootstrap
