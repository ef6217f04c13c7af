// Package kubedns keeps the Service kube-dns in kube-system, by which people and
// programs find the cluster's DNS. It has the address on which every noded answers
// (the tenth of the service network), no selector and no endpoints.
//
// Reads Services and ServiceCIDRs; writes that one Service.
//
// Invariants: it is made where it is missing and never changed afterwards (one of an
// earlier release gets the proxy name label), so that an operator can give it a selector
// and run another server behind it. It is not made while another Service has the address:
// that one is the cluster's DNS.
package kubedns
