using System.Globalization;

namespace Firecloud.Host.Backup;

/// <summary>Generates and recognizes backup file names. The names of one cluster's backups sort chronologically.</summary>
internal static class BackupNames
{
    /// <summary>Returns an unused backup file path. If a name is taken, its timestamp is advanced by one millisecond.</summary>
    public static string CreatePath(string directory, BackupHeader header, ulong origin)
    {
        for (var time = header.Begun.UtcDateTime; ; time = time.AddMilliseconds(1))
        {
            var path = Path.Combine(directory, time.ToString(GetFormat(origin), CultureInfo.InvariantCulture));
            if (header.IsPartial)
                path = Path.ChangeExtension(path, ".partial.backup");
            if (!Path.Exists(path))
                return path;
        }
    }

    /// <summary>Returns the ID in a name that <see cref="CreatePath"/> generates for a full backup, or else null.</summary>
    public static ulong? GetOrigin(string name) =>
        name.Split('-') is [_, var id, _]
        && ulong.TryParse(id, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var origin)
        && DateTime.TryParseExact(name, GetFormat(origin), CultureInfo.InvariantCulture, DateTimeStyles.None, out _)
            ? origin
            : null;

    private static string GetFormat(ulong clusterId) =>
        string.Create(CultureInfo.InvariantCulture, $"'firecloud-{clusterId:x16}-'yyyyMMdd'T'HHmmss.fff'Z.backup'");
}
