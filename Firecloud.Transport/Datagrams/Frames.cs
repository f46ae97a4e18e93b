// The frames that make up the payload of a Data datagram. All numbers are varints.
//
// PADDING has no fields and pads short datagrams and path MTU probes.
//
// ACK (largest, delay in microseconds, range count, first length - 1, then gap - 1 and length - 1 per range) acknowledges
// packets.
//
// PING has no fields and only elicits an acknowledgement.
//
// OPEN (association) opens an association. The peer responds with OPEN_OK (association) or CLOSE.
//
// CLOSE (association, final size, abort flag) ends the stream after the final size, or immediately if the flag is 1.
//
// STREAM (association, offset, length, bytes) carries stream data.
//
// BYE has no fields and closes the session.
//
// The endpoint with the smaller handshake nonce opens associations with even IDs, and the other endpoint uses odd IDs.

namespace Firecloud.Transport.Datagrams;

internal enum FrameType : byte
{
    Padding = 0,
    Ack = 1,
    Ping = 2,
    Open = 3,
    OpenOk = 4,
    Close = 5,
    Stream = 6,
    Bye = 7,
}
