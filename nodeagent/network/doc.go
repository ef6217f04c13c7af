// Package network is the built-in pod network of a node, in IPv4, IPv6 or both.
//
// It owns, and marks as its own:
//   - the CNI configuration 10-tripod.conflist: a bridge (cni0), an address from
//     each of the node's pod CIDRs by host-local, host ports by portmap;
//   - a route to every other node's pod CIDRs: through the node's address where
//     both are on one segment of that family, else through the VXLAN device
//     tripod.vxlan with static neighbours (nothing is learnt, nothing is flooded),
//     which carries both families over one. Routes carry protocol number RouteProtocol;
//   - the bridge tripod0 and routes of the service CIDRs over it with the node's
//     address as source, or without one its address among its pods: a ClusterIP is
//     translated in the OUTPUT hook, which comes after routing, so without a route a
//     host with no default route could not reach any Service;
//   - on the bridge cni-tripod-dns the address of the cluster's DNS, if noded serves it: of scope
//     host, or deprecated, so that nobody takes it for an address of this node; and the
//     iptables chain TRIPOD-INPUT, which accepts questions to it, and pods' to the API,
//     where the policy of INPUT is DROP or its last rule refuses. Pods ask their own node,
//     whoever made their network;
//   - the nf_tables tables tripod_net, which give pod traffic that leaves the
//     cluster the node's address and drop pods' router advertisements, and the iptables
//     chain TRIPOD-FORWARD, which accepts pod traffic likewise in FORWARD;
//   - with Config.CheckSources, the tables tripod_source, which binds each bridge port
//     to its pod's addresses, and tripod_vxlan, which restricts VXLAN to nodes;
//   - with Config.Encrypt, the WireGuard device tripod.wg, which replaces the direct
//     routes and VXLAN, and the tables tripod_encryption, which drop clear text;
//   - the WireGuard annotations of its Node;
//   - links to CNI plugins in the directory that the runtime searches (plugins.go);
//   - forwarding, bridge-nf-call-* and the settings of connection tracking.
//
// It never touches what others own: a route, a chain or a CNI configuration that
// it did not make stays, and an operator's CNI configuration turns everything off
// but the service route, the DNS address and forwarding. cniswitch.go moves running pods.
//
// State is observed → planned (plan.go, pure) → applied, on every change of a
// Node, on every change that netlink tells of, and each minute.
package network
