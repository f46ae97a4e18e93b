namespace Firecloud.Client;

/// <summary>A value that was deserialized from JSON, together with its version.</summary>
/// <typeparam name="T">The type to which the JSON was deserialized.</typeparam>
/// <param name="Value">The deserialized value.</param>
/// <param name="Version">The version of the value, which increases with every write to the key.</param>
public sealed record JsonEntry<T>(T Value, EntryVersion Version)
{
    /// <inheritdoc cref="Entry.ExpiresAt"/>
    public DateTimeOffset? ExpiresAt { get; init; }
}
