// Package benchservices measures the service rules beside upstream's kube-proxy in its modes nftables and iptables.
//
// Each proxy in turn is a process in a network namespace of its own, and watches the same objects (ClusterIP Services of
// one TCP port and 10 endpoints on other nodes) in protobuf, from an API that has them encoded in memory. Ours is this
// test's binary, with the packages and the settings that noded uses for Services. kube-proxy has its defaults, but for a
// minSyncPeriod of 1 ms instead of 1 s, and leaves the settings of connection tracking alone.
//
// Times end when a TCP connection arrives at the endpoint in question. Each step begins when the proxy is at rest, and
// its processor time, with that of the programs it runs, is counted until it rests again; kernel threads are not counted.
//
//	first full sync     from the start of the process, with no rules, until 20 Services from first to last answer
//	one endpoint        from the watch event until the new endpoint answers; the median
//	1000 endpoints      one each of 1000 Services, until 20 of them from first to last answer
//	first packet        connect(2) from the node, which is the whole handshake; the median over all Services
//	restart             from the start of the process, over its rules, until an endpoint that changed meanwhile answers
//	memory              resident at rest; and the most, with the largest program that it was seen to run. Not the kernel's
//
// A proxy that takes longer than TRIPOD_BENCH_LIMIT (default 5m) for a step is stopped: the figure says "over", and its
// later steps are missing. TRIPOD_BENCH_SERVICES are the sizes (default 1000,10000), TRIPOD_BENCH_PEER is kube-proxy, and
// TRIPOD_BENCH_PROFILES a directory for our processor profiles. Without TRIPOD_BENCH it is a small run of ours alone.
package benchservices
