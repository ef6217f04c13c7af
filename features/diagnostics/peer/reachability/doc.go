// Package reachability finds Ready nodes whose kubelet API port no peer can connect to. Such a node runs pods, but logs,
// exec and metrics fail there.
//
// Every peer opens TCP connections to the nodes in the background, at a rate that has a fixed upper limit. The peers
// compare their results only when `controld status` asks.
package reachability
