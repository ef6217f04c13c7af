package security

// The annotations with which noded describes pod traffic encryption on its Node.
const (
	// WireGuardKeyAnnotation holds the node's public key in base64, while the node uses WireGuard.
	WireGuardKeyAnnotation = "tripod.dev/wireguard-public-key"
	// WireGuardStateAnnotation holds one of the states below. It is absent if the node could encrypt but is not set to.
	WireGuardStateAnnotation = "tripod.dev/wireguard"
)

// The values of WireGuardStateAnnotation.
const (
	WireGuardRequired = "required"  // the node exchanges pod traffic only through WireGuard
	WireGuardNoModule = "no-module" // the node's kernel lacks WireGuard
	WireGuardOtherCNI = "other-cni" // the node does not use the built-in pod network
)

// PodEncryptionObstacle returns why the Node with these annotations cannot encrypt pod traffic, or "" if it can.
func PodEncryptionObstacle(annotations map[string]string) string {
	switch annotations[WireGuardStateAnnotation] {
	case WireGuardNoModule:
		return "its kernel has no WireGuard: run `modprobe wireguard` there, or boot a kernel that has the module"
	case WireGuardOtherCNI:
		return "it uses another CNI: enable encryption in that CNI instead"
	}
	return ""
}
