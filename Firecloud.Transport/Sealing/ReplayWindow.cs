// Detects replayed packets with a sliding bitmap of recently received packet numbers (as in RFC 4303, section 3.4.3).
using Firecloud.Common.Primitives;

namespace Firecloud.Transport.Sealing;

internal sealed class ReplayWindow
{
    /// <summary>The size of the window in packet numbers. Packets older than the window are treated as replays.</summary>
    public const int Size = 8_192;

    private readonly ulong[] _received = new ulong[Size / 64];
    private long _end; // The highest received packet number plus one.

    /// <summary>Gets the highest received packet number, or -1 before the first packet.</summary>
    public long Highest => _end - 1;

    /// <summary>Returns true if a packet number has not been received and is not older than the window.</summary>
    public bool IsNew(long number) => number >= _end || (number >= _end - Size && (Word(number) & Bit(number)) == 0);

    /// <summary>Marks a new packet number as received. Call this method only after the packet is authenticated.</summary>
    public void MarkReceived(long number)
    {
        Invariant.That(IsNew(number));
        if (number - _end >= Size)
            Array.Clear(_received);
        else
        {
            for (; _end <= number; _end++)
                // The bitmap is circular, so clear the bit left over from an old packet number before reusing it.
                Word(_end) &= ~Bit(_end);
        }
        if (number >= _end)
            _end = number + 1;
        Word(number) |= Bit(number);
    }

    private ref ulong Word(long number) => ref _received[(int)(number / 64 % _received.Length)];

    private static ulong Bit(long number) => 1UL << (int)(number % 64);
}
