namespace Firecloud.Actors.Settings;

/// <summary>Specifies the format of a node's log output.</summary>
internal enum LogFormat
{
    /// <summary>Uses the systemd journal format if systemd started the node, and plain text otherwise.</summary>
    Auto,

    /// <summary>Writes human-readable plain text.</summary>
    Text,

    /// <summary>Writes one JSON object per line.</summary>
    Json,
}
