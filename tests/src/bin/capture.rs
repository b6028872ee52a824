//! `capture FILE`: writes all packets in the current network namespace to a file.

use std::io::{Read as _, Write as _};

use socket2::{Domain, Protocol, Socket, Type};

/// `ETH_P_ALL`, in network order.
const ALL_PROTOCOLS: i32 = 0x0003_u16.to_be() as i32;

fn main() -> std::io::Result<()> {
    let name = std::env::args().nth(1).unwrap_or_else(|| "capture".to_owned());
    let mut file = std::fs::File::create(name)?;
    let mut socket = Socket::new(Domain::PACKET, Type::RAW, Some(Protocol::from(ALL_PROTOCOLS)))?;
    socket.set_recv_buffer_size(32 << 20)?;
    println!("capturing");
    let mut packet = vec![0; 1 << 17];
    loop {
        let length = socket.read(&mut packet)?;
        file.write_all(&packet[..length])?;
    }
}
