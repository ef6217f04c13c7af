// Package authorities distributes, rotates and retires a cluster's certificate authorities (CAs). The source of truth
// is the sealed document in the store (package controlplane/seal). Each peer's PKI directory is kept in sync with it.
//
// All decisions are made by Next, a pure function from a peer's observation to its next step. Each step is one atomic
// change: a compare-and-swap of the document, or an update of the directory. No state is kept between steps, so any
// peer can continue a rotation after a crash or a change of leader.
//
// A rotation does not have to wait until everyone trusts the new CAs, because the old CAs cross-sign them (package
// pki). Peers switch to the new CAs within seconds, and nodes and kubeconfigs at their next renewal.
package authorities
