# shellcheck shell=bash
# These functions build root file systems from Debian's packages.

# Nodes and pod images have the same packages. Only nodes start systemd, and only pods start nginx.
PACKAGES=systemd,systemd-sysv,dbus,conntrack,iptables,nftables,iproute2,ethtool,util-linux,mount,kmod,libseccomp2,pigz,bash,ca-certificates,curl,jq,procps,iputils-ping,tcpdump,nginx-light

# debian DIRECTORY PACKAGES installs a minimal Debian into DIRECTORY. The directory gets its final name last,
# so that a partial installation is never reused. mmdebstrap mounts the host's /proc, /sys and /dev in it, and
# namespaces of its own see to it that no mount and no process outlives an interruption.
debian() {
  local target=$1 packages=$2 partial=$1.partial
  [[ -d $target ]] && return
  rm -rf --one-file-system "$partial"
  unshare --mount-proc --pid --kill-child mmdebstrap --variant=minbase --include="$packages" "$DEBIAN_RELEASE" "$partial"
  rm -rf "$partial"/var/cache/apt/* "$partial"/var/lib/apt/lists/* "$partial"/usr/share/{doc,man,locale,info}/*
  mv "$partial" "$target"
}

# rootfs_of PACKAGES prints the directory of a root file system. Its name contains a hash of the packages.
rootfs_of() { echo "$BUILD_DIR/rootfs-$DEBIAN_RELEASE-$(sha256sum <<<"$1" | cut -c1-8)"; }

userland() { debian "$(rootfs_of "$PACKAGES")" "$PACKAGES"; }
