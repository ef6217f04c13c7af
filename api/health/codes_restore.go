package health

// RestoreHeldPods is the code for pods that wait because they are older than their data.
var RestoreHeldPods = define(Definition{
	Code: "restore-held-pods", Severity: SeverityWarning, Title: "Restored pods are older than their data",
	NextStep: "Apply the newer version again. If the older one can use the data, run the command that `controld why pod NAME` prints.",
	Page:     "recover/after-a-restore.md#pods-that-wait",
})
