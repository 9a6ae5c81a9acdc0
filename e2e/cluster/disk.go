package cluster

// These constants put a node's journal on a small disk of its own. The scripts need the node's agent to be stopped.
const (
	JournalDisk       = "/var/lib/holdfast"
	JournalDiskFiller = JournalDisk + "/filler"

	MountSmallJournalDisk = `kept=$(mktemp -d)
cp -a ` + JournalDisk + `/. "$kept"
mount -t tmpfs -o size=4m tmpfs ` + JournalDisk + `
cp -a "$kept"/. ` + JournalDisk + `
rm -r "$kept"`

	UnmountSmallJournalDisk = repairJournalDisk + `
kept=$(mktemp -d)
cp -a ` + JournalDisk + `/. "$kept"
umount ` + JournalDisk + `
cp -a "$kept"/. ` + JournalDisk + `
rm -r "$kept"`

	repairJournalDisk = `if mountpoint -q ` + JournalDisk + `; then mount -o remount,rw ` + JournalDisk + `; rm -f ` + JournalDiskFiller + `; fi`
)
