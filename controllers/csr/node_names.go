package csr

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	certv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/auth/jointoken"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// refuseNodeName returns why a join token may not get the first certificate for a name, or an empty reason if it may.
// node is nil if no Node has the name. The holder of the certificate can read the Secrets of that node's pods.
func (cp ControlPlane) refuseNodeName(csr *certv1.CertificateSigningRequest, name string, node *corev1.Node, history NodeHistory) (reason, message string) {
	madeFor := jointoken.NodeNameOf(csr.Spec.Groups)
	advice := fmt.Sprintf("Join under another name, or with a token from `controld token --node-name %s`.", name)
	switch {
	case madeFor != "" && madeFor != name:
		return "TokenOfAnotherNode", fmt.Sprintf("The token is for node %s, not %s. Join with --node-name %[1]s, or get another token.", madeFor, name)
	case node != nil && kubenode.IsReady(node):
		// noded recognizes this reason, and waits for a node that has just stopped.
		return "NodeNameTaken", fmt.Sprintf("Node %s is in the cluster and ready. Join under another name, or stop that node and delete it first (kubectl delete node %[1]s). One that has just been stopped counts as ready for a minute.", name)
	}
	if err := cp.checkNodeName(csr, name); err != nil {
		return "NameOfAPeer", err.Error()
	}
	switch {
	case madeFor == name:
	case history.Removed && (!isRegistered(node) || len(history.Addresses) == 0): // No successor has the name.
		return "NodeRemoved", fmt.Sprintf("Node %s was removed from the cluster. %s", name, advice)
	case isRegistered(node) && !cp.comesFromHostOf(csr, node, history):
		return "NameOfAnotherHost", fmt.Sprintf("Node %s belongs to a host with another address. %s", name, advice)
	}
	return "", ""
}

// isRegistered is false for a Node that an administrator has created in advance.
func isRegistered(node *corev1.Node) bool {
	return node != nil && (len(node.Status.Addresses) > 0 || node.Status.NodeInfo.KubeletVersion != "")
}

// comesFromHostOf relies on the address that the API server saw, because a requester can claim any machine ID.
func (cp ControlPlane) comesFromHostOf(csr *certv1.CertificateSigningRequest, node *corev1.Node, history NodeHistory) bool {
	source, _ := cp.requestSourceAddr(csr)
	if !source.IsValid() {
		return false
	}
	isSource := func(address string) bool {
		parsed, err := netip.ParseAddr(address)
		return err == nil && parsed.Unmap() == source
	}
	return slices.ContainsFunc(history.Addresses, isSource) ||
		slices.ContainsFunc(node.Status.Addresses, func(a corev1.NodeAddress) bool { return isSource(a.Address) }) ||
		slices.ContainsFunc(cp.peers(), func(p Peer) bool { return strings.EqualFold(p.Name, node.Name) }) // checkNodeName has checked the address.
}
