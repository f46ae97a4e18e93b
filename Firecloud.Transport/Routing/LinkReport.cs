// Link-state reports and their encoding in link probes. A probe carries the sender's report first, followed by all other reports
// that the sender knows.
//
// The payload is a 1-byte count followed by 24 little-endian bytes per report: member ID (1), age in milliseconds (2), inbound
// link mask (4), boot ID (8), sequence number (8) and timeout multiplier (1). The age is forwarded with each report, so that the
// report expires on all nodes at the same time.
using System.Buffers.Binary;
using Firecloud.Common.Timing;

namespace Firecloud.Transport.Routing;

/// <summary>A link-state report, in which a member lists the members from which it receives datagrams directly.</summary>
/// <param name="BootId">
/// The ID of the reporting process. The ID is derived from the start time, so it increases with each restart unless the clock has
/// moved backward.
/// </param>
/// <param name="Sequence">The sequence number, which increases with each report of the same process.</param>
/// <param name="InboundLinks">A bit mask of the members whose datagrams reach the reporting member directly.</param>
/// <param name="CreatedAtUs">The creation time of the report on the local clock, in microseconds.</param>
/// <param name="Multiplier">The reporting member's timeout multiplier. See <see cref="LocalHealth.Multiplier"/>.</param>
internal readonly record struct LinkReport(ulong BootId, long Sequence, uint InboundLinks, long CreatedAtUs, int Multiplier = 1);

/// <summary>Encodes and decodes the payload of link probes.</summary>
internal static class ProbePayload
{
    private const int ReportSize = 24;

    /// <summary>
    /// The maximum number of members, chosen so that one report per member fits into a datagram of the minimum size.
    /// </summary>
    public const int MaxMembers = 31;

    public const int MaxSize = 1 + (MaxMembers * ReportSize);

    /// <summary>Appends a report to a probe payload.</summary>
    /// <param name="payload">The payload, whose first byte is the number of reports.</param>
    /// <param name="member">The ID of the member that created the report.</param>
    /// <param name="report">The report to append.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public static void Add(Span<byte> payload, int member, in LinkReport report, long nowUs)
    {
        var entry = payload[(1 + (payload[0] * ReportSize))..];
        payload[0]++;
        entry[0] = (byte)member;
        var ageMs = Math.Clamp((nowUs - report.CreatedAtUs) / 1_000, 0, ushort.MaxValue);
        BinaryPrimitives.WriteUInt16LittleEndian(entry[1..], (ushort)ageMs);
        BinaryPrimitives.WriteUInt32LittleEndian(entry[3..], report.InboundLinks);
        BinaryPrimitives.WriteUInt64LittleEndian(entry[7..], report.BootId);
        BinaryPrimitives.WriteInt64LittleEndian(entry[15..], report.Sequence);
        entry[23] = (byte)report.Multiplier;
    }

    public static int GetLength(ReadOnlySpan<byte> payload) => 1 + (payload[0] * ReportSize);

    /// <summary>Returns true if every field of a payload is in range and no member appears twice.</summary>
    public static bool IsValid(ReadOnlySpan<byte> payload, int sender, int members)
    {
        if (payload.IsEmpty || payload[0] == 0 || payload[0] > members || payload.Length != GetLength(payload))
            return false;
        var seen = 0u;
        for (var i = 0; i < payload[0]; i++)
        {
            var entry = payload[(1 + (i * ReportSize))..];
            if (entry[0] >= members || (seen >> entry[0] & 1) != 0 || (i == 0 && entry[0] != sender))
                return false;
            if (BinaryPrimitives.ReadUInt32LittleEndian(entry[3..]) >> members != 0)
                return false;
            if (entry[23] is 0 or > LocalHealth.MaxMultiplier)
                return false;
            seen |= 1u << entry[0];
        }
        return true;
    }

    /// <summary>Decodes the report at an index of a validated payload.</summary>
    public static (int Member, LinkReport Report) ReadAt(ReadOnlySpan<byte> payload, int index, long nowUs)
    {
        var entry = payload[(1 + (index * ReportSize))..];
        var ageUs = BinaryPrimitives.ReadUInt16LittleEndian(entry[1..]) * 1_000L;
        return (
            entry[0],
            new LinkReport(
                BinaryPrimitives.ReadUInt64LittleEndian(entry[7..]),
                BinaryPrimitives.ReadInt64LittleEndian(entry[15..]),
                BinaryPrimitives.ReadUInt32LittleEndian(entry[3..]),
                nowUs - ageUs,
                entry[23]
            )
        );
    }
}
