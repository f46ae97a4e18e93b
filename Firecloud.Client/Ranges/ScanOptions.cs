using Firecloud.Protocol.Messages;

namespace Firecloud.Client.Ranges;

/// <summary>Specifies the responses of <see cref="FirecloudScans.ReadPagesAsync"/>.</summary>
/// <param name="Extent">How much one response contains, and how consistent it is.</param>
internal sealed record ScanOptions(RangeExtent Extent)
{
    /// <summary>Gets the options of a background read, which takes no snapshots and yields to other clients.</summary>
    public static ScanOptions Bulk { get; } = new(RangeExtent.Keys) { IsBulk = true };

    public bool WithValues { get; init; }

    /// <inheritdoc cref="RangeRequest.IsCount"/>
    public bool IsCount { get; init; }

    /// <inheritdoc cref="RangeRequest.AcceptsParts"/>
    public bool AcceptsParts { get; init; }

    /// <summary>Gets a value indicating whether a refusal is returned as the last response instead of being thrown.</summary>
    public bool ReturnsRefusal { get; init; }

    /// <summary>Gets a value indicating whether the read has a lower priority than the requests of other clients.</summary>
    public bool IsBulk { get; private init; }
}
