using System.Globalization;
using Firecloud.Common.Settings;
using Firecloud.Protocol.Model;

namespace Firecloud.Actors.Settings;

/// <summary>Reads and validates <c>firecloud.cluster-id</c>, which declares that the node's cluster already exists.</summary>
internal static class ClusterIdSetting
{
    private const string FilePrefix = "file:";

    /// <summary>Returns the configured cluster ID, or 0 if the setting is empty or names a file that does not exist.</summary>
    public static ulong Read(ConfigReader reader)
    {
        var value = reader.ReadString("cluster-id");
        if (TypedText.FindPathMistake(GetFile(value)) is { } mistake)
            throw reader.InvalidSetting("cluster-id", value, mistake);
        try
        {
            var text = GetFile(value) is { Length: > 0 } file ? File.ReadAllText(file).Trim() : value;
            return string.IsNullOrEmpty(text) ? 0
                : ulong.TryParse(text, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var id) && id != 0 ? id
                : throw reader.InvalidSetting("cluster-id", value, "must be the hexadecimal ID that 'firecloud cell id' prints.");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            var isMissing = e is FileNotFoundException or DirectoryNotFoundException;
            return isMissing ? 0UL : throw reader.InvalidSetting("cluster-id", value, $"cannot be read. {e.Message}");
        }
    }

    /// <summary>Returns the path if the setting's value has the form <c>file:path</c>, and otherwise an empty string.</summary>
    public static string GetFile(string? value) =>
        value?.StartsWith(FilePrefix, StringComparison.Ordinal) == true ? value[FilePrefix.Length..].Trim() : "";

    /// <summary>Returns an error if the configured cluster ID conflicts with the node's state, and otherwise null.</summary>
    /// <param name="declared">The configured cluster ID, or 0 if the setting is empty.</param>
    /// <param name="placement">The node's current cell number and cluster map.</param>
    /// <param name="storeClusterId">The cluster ID of the node's store, or 0 if the store is empty.</param>
    public static string? Validate(ulong declared, Placement placement, ulong storeClusterId)
    {
        var actual = placement.Map.ClusterId != 0 ? placement.Map.ClusterId : storeClusterId;
        if (placement.Cell != 0 || actual == 0 || declared == actual)
            return null;
        var remedy = $"Set firecloud.cluster-id = \"{actual:x}\".";
        return declared != 0 ? $"firecloud.cluster-id is {declared:x}, but the node's data belongs to another cluster. {remedy}"
            : placement.OtherCells.Any() ? $"The cluster has several cells, so each member of cell 0 needs its ID. {remedy}"
            : null;
    }
}
