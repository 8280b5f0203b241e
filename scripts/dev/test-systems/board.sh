#!/bin/sh
# Builds a system for arm64 that lives in memory: a kernel, busybox and Dropbear. KEY on the kernel's command line may log in.
set -e
dpkg --add-architecture arm64
apt-get update
apt-get install -y --no-install-recommends cpio
mkdir -p /out /build/tree && cd /build
apt-get download "$(apt-cache depends linux-image-cloud-arm64:arm64 | sed -n 's/.*Depends: \(linux-image.*\)/\1/p')"
dpkg-deb -x linux-image*.deb kernel
for package in busybox dropbear-bin libc6 libcrypt1 libgmp10 libtomcrypt1 libtommath1 zlib1g; do
    apt-get download "$package:arm64"
    dpkg-deb -x "$package"_*.deb tree
done
cp kernel/boot/vmlinuz-* /out/vmlinuz
find kernel \( -name '*failover.ko*' -o -name 'virtio*.ko*' \) -exec cp {} tree \;
cd tree
ln -s usr/bin usr/lib usr/sbin .
mkdir -p dev etc/dropbear proc root/.ssh tmp
echo 'root:x:0:0::/root:/bin/sh' >etc/passwd
cat >init <<'END'
#!/bin/busybox sh
/bin/busybox mount -t proc proc /proc
/bin/busybox --install -s /bin
mount -t devtmpfs dev /dev
for module in virtio virtio_ring virtio_pci_legacy_dev virtio_pci_modern_dev virtio_pci failover net_failover virtio_net; do
    test ! -e /$module.ko.xz || { unxz /$module.ko.xz && insmod /$module.ko; }
done
ifconfig lo up
ifconfig eth0 10.0.2.15
echo "ssh-ed25519 $KEY" >~root/.ssh/authorized_keys
dropbear -R -F -E
END
chmod +x init
find . | cpio --quiet -o -H newc >/out/initrd
