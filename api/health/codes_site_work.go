package health

// The warnings about the work of a site file that waits for hosts.
var (
	SiteWorkFailing = define(Definition{
		Code: "site-work-failing", Severity: SeverityWarning, Page: "storage/ceph.md#ceph-in-the-site-file",
		Title:    "The leader cannot set up what the site file lists for Ceph",
		NextStep: "Correct the cause that the message names. The leader tries again within two minutes. To cancel the work, apply a site file that does not list it.",
	})
	SiteWorkWaiting = define(Definition{
		Code: "site-work-waiting", Severity: SeverityInfo, Page: "storage/ceph.md#ceph-in-the-site-file",
		Title:    "A part of the site file waits for hosts",
		NextStep: "Join the hosts that the message names. To cancel the work, apply a site file that does not list it.",
	})
)
