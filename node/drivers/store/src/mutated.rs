//! Malformed tar archives: the reader ends and never panics.

use shoal_tests_mutate::mutations;

use crate::unpack::Tar;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn layers() {
    let mut builder = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(5);
    header.set_mode(0o644);
    let long = "deep/".repeat(40) + "f";
    for name in ["a", "dir/b", &long] {
        builder
            .append_data(&mut header, name, &b"hello"[..])
            .expect("an entry");
    }
    let pax = [("SCHILY.xattr.user.x", &b"y"[..]), ("mtime", b"1.5")];
    builder.append_pax_extensions(pax).expect("extensions");
    builder
        .append_data(&mut header, "c", &b"hello"[..])
        .expect("an entry");
    let seed = builder.into_inner().expect("an archive");
    mutations(&[seed], 4000, |input| {
        let mut bytes = input.to_vec();
        // Half of them with sums that fit: what is behind the sum is to be reached.
        if input.len().is_multiple_of(2) {
            for block in bytes
                .as_chunks_mut::<512>()
                .0
                .iter_mut()
                .filter(|b| &b[257..262] == b"ustar")
            {
                block[148..156].fill(b' ');
                let sum: u32 = block.iter().map(|b| u32::from(*b)).sum();
                block[148..156].copy_from_slice(format!("{sum:06o}\0 ").as_bytes());
            }
        }
        let mut tar = Tar::new(&bytes[..]);
        let mut entries = 0;
        while let Ok(Some(_)) = tar.next_member() {
            while let Ok(count @ 1..) = tar.data().map(<[u8]>::len) {
                tar.consume(count);
            }
            entries += 1;
            assert!(entries <= bytes.len() / 512, "more entries than blocks");
        }
    });
}
