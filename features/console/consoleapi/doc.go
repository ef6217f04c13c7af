// Package consoleapi defines the data of the console and of the static report.
//
// # The local server
//
// `kubectl tripod console` answers only GET, on http://127.0.0.1:8470 by default:
//
//	/                                                      the page, without data; it needs no token
//	/api/page?view=&namespace=&kind=&name=&known=          a [Page]; see [Query] and the View constants
//	/api/logs?namespace=&kind=&name=&since=&grep=&follow=  one [LogLine] on each line; see [LogQuery]
//
// # Authentication
//
// The command prints an address whose fragment is "#token=TOKEN", or "#token=TOKEN&ROUTE" if it was given a link with the
// fragment "#ROUTE". The script moves the token to localStorage, which unlike a cookie is not shared with other ports,
// and replaces the fragment with "#ROUTE". It sends "Authorization: Bearer TOKEN" with each request under /api/. A token
// is valid until the command ends. The script alone defines the routes, so the address bar can be shared.
//
// # Updates
//
// While its tab is visible, the script asks for the open view one second after the previous answer, and at once after
// a navigation. It passes the Version of the page that it shows as "known". If nothing has changed, the answer has only
// Unchanged, Version and Time. A hidden tab makes no request, and closes its stream of logs.
//
// # Errors and staleness
//
// An answer whose status is not 200 is a [Failure]. The script then keeps the last data, marks it as stale since the
// last good answer, and does not show the verdict. It does the same if a request fails or takes more than three
// seconds. A peer without a quorum still answers, and sets Page.Outdated. A part that is refreshed less often has a field
// Checked. What could not be read is listed in Page.Gaps, and what the user may not read in Page.Denied; both come with
// status 200.
//
// # The static report
//
// The element "data" of the page holds null in the console. In a report it holds a [Page] with Static set, and with
// Summary, Hosts, Workloads (of all namespaces), Volumes, Ceph, Operations and Timeline, as far as they are known. It has
// no Host, no Workload and no logs.
//
// # Conventions
//
// Empty lists and unknown values are omitted. Every list is bounded, and a field More counts what was left out; the
// items with problems are kept first.
//
// A field with the tag text:"quote" can quote another program, and one with text:"entry" can do so after its first ": ".
// The console redacts those, and leaves them out while some secret values are unknown. A report also redacts every other
// string, unless its field has the tag text:"constant".
package consoleapi
