package health

// The warnings about `controld readdress` and the addresses that it changes.
const (
	ReaddressFailing    Code = "readdress-failing"
	ReaddressPlanned    Code = "readdress-planned"
	PeerAddressesDiffer Code = "peer-addresses-differ"
)

var readdressDefinitions = []Definition{{
	Code: ReaddressFailing, Severity: SeverityWarning, Page: "operate/readdress.md",
	Title:    "A peer cannot complete an address change",
	NextStep: "Correct the cause that the message names. `controld readdress` shows the progress.",
}, {
	Code: ReaddressPlanned, Severity: SeverityInfo, Page: "operate/readdress.md#progress",
	Title:    "An address change is waiting for the hosts",
	NextStep: "Give the hosts the addresses that `controld readdress` lists, or run `controld readdress --cancel`.",
}, {
	Code: PeerAddressesDiffer, Severity: SeverityWarning, Page: "operate/readdress.md#if-the-peers-disagree",
	Title:    "The peers disagree on the virtual IP or on loadBalancerAddresses",
	NextStep: "Complete or cancel the change that `controld readdress` shows. If there is none, correct the peer that differs.",
}}
