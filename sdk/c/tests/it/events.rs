//! The event functions without an agent: invalid arguments, a full queue, and the cost of a poll.

use std::ffi::CString;
use std::ptr::{dangling_mut, null, null_mut};

use cairn_c::abi::cairn_status::{CAIRN_FULL, CAIRN_OK, CAIRN_REFUSED, CAIRN_TIMEOUT};
use cairn_c::{
    cairn_consumer_ack, cairn_consumer_close, cairn_consumer_next, cairn_consumer_open,
    cairn_event, cairn_publish, cairn_publisher_close, cairn_publisher_next, cairn_publisher_open,
};

use crate::calls::ALLOCATIONS;

#[test]
fn invalid_calls_return_a_status_and_an_empty_poll_allocates_nothing() {
    let empty = tempfile::tempdir().unwrap();
    let directory = CString::new(empty.path().to_str().unwrap()).unwrap();
    let (agent, name) = (directory.as_ptr(), c"game".as_ptr());
    let (mut publisher, mut consumer) = (dangling_mut(), dangling_mut());
    // SAFETY: Every argument is valid or null, and each handle is closed once.
    unsafe {
        assert_eq!(cairn_publisher_open(agent, 256, 0, &raw mut publisher), CAIRN_REFUSED);
        assert_eq!(cairn_publisher_next(publisher, 0, null_mut()), CAIRN_REFUSED);
        assert_eq!(cairn_publisher_close(publisher, 0), CAIRN_OK);
        assert_eq!(cairn_publisher_open(agent, 0, 0, null_mut()), CAIRN_REFUSED);
        assert_eq!(cairn_publisher_open(agent, 0, 0, &raw mut publisher), CAIRN_OK);
        let mut open = |name, topic| {
            cairn_consumer_open(
                agent,
                name,
                &raw const topic,
                1,
                null(),
                0,
                null(),
                &raw mut consumer,
            )
        };
        for (name, topic) in [(null(), name), (name, null()), (name, c"a,b".as_ptr())] {
            assert_eq!(open(name, topic), CAIRN_REFUSED);
        }
        assert_eq!(open(name, name), CAIRN_OK);
        assert_eq!(cairn_consumer_ack(consumer, 1), CAIRN_REFUSED);

        let before = ALLOCATIONS.get();
        assert_eq!(cairn_consumer_next(consumer, 0, null_mut()), CAIRN_OK);
        assert_eq!(cairn_publisher_next(publisher, 0, null_mut()), CAIRN_OK);
        assert_eq!(ALLOCATIONS.get(), before);

        let event = cairn_event { topic: name, ..std::mem::zeroed() };
        let publish = |event: cairn_event| cairn_publish(publisher, &raw const event, null_mut());
        assert_eq!(cairn_publish(publisher, null(), null_mut()), CAIRN_REFUSED);
        assert_eq!(publish(cairn_event { key_n: 1, ..event }), CAIRN_REFUSED);
        assert_eq!(publish(cairn_event { topic: c"\xff".as_ptr(), ..event }), CAIRN_REFUSED);
        assert!((0..4_096).all(|_| publish(event) == CAIRN_OK));
        assert_eq!(publish(event), CAIRN_FULL);
        assert_eq!(cairn_publisher_close(publisher, 0), CAIRN_TIMEOUT);
        assert_eq!(cairn_consumer_close(consumer, 0), CAIRN_OK);
    }
}
