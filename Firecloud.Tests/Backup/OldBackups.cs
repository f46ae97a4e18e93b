using Firecloud.Host.Backup;

namespace Firecloud.Tests.Backup;

/// <summary>Writes backups of format 4, which has the same layout as format 5.</summary>
internal static class OldBackups
{
    public static string Write(string directory, BackupHeader header, params BackupRecord[] records)
    {
        var file = Path.Combine(directory, $"{Guid.NewGuid()}.backup");
        using (var writer = new BackupWriter(file))
        {
            writer.WriteHeader(header);
            foreach (var record in records)
                writer.Add(record);
            writer.Complete(header.Begun, default);
        }
        using var stream = File.OpenWrite(file);
        stream.Position = BackupFormat.Magic.Length;
        stream.WriteByte(4);
        return file;
    }
}
