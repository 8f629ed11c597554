//! `novacron-replica`. Its code is a library, so that the fuzz targets can link it.

fn main() -> std::io::Result<()> {
    novacron_replica::run()
}
