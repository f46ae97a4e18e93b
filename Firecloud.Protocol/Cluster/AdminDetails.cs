namespace Firecloud.Protocol.Cluster;

/// <summary>Marks the part of a message that only administrators may see, because it can contain paths and keys.</summary>
internal static class AdminDetails
{
    private const string Separator = " Details: ";

    /// <summary>Returns a message that ends with details for administrators.</summary>
    public static string Append(string message, string? details) => message.TrimEnd() + Separator + details;

    /// <summary>Returns a message without its details.</summary>
    public static string? Remove(string? message) => message?.Split(Separator, 2)[0];
}
