using Firecloud.Common.Settings;
using Firecloud.Protocol.Cells;

namespace Firecloud.Actors.Settings;

/// <summary>Contains the settings of the control plane.</summary>
internal sealed class ControlSettings
{
    private const int DayMs = 86_400_000;

    internal ControlSettings(ConfigReader reader)
    {
        IsEnabled = reader.ReadBoolean("advanced.control.enabled");
        Port = reader.ReadInt("control.port", 0, 65_535);
        ReplaceAfterMs = reader.ReadMilliseconds("control.replace-after", 1000, 20 * DayMs);
        MoveIntervalMs = reader.ReadMilliseconds("advanced.control.move-interval", 0, DayMs);
        Interval = TimeSpan.FromMilliseconds(reader.ReadMilliseconds("advanced.control.interval", 50, 60_000));
        var zone = reader.ReadString("zone");
        if (!Zones.IsValidName(zone))
            throw reader.InvalidSetting("zone", zone, $"not a valid name. {Zones.NameRule}");
        Zone = zone.Length == 0 ? null : zone;
    }

    /// <summary>Gets a value indicating whether a member runs the control plane.</summary>
    public bool IsEnabled { get; }

    /// <summary>Gets the UDP port of the control plane, or 0 for any free port.</summary>
    public int Port { get; }

    /// <summary>Gets the time for which a member must be missing before it is replaced, in milliseconds.</summary>
    public int ReplaceAfterMs { get; }

    /// <summary>Gets the delay between consecutive shard moves that involve the same cell, in milliseconds.</summary>
    public int MoveIntervalMs { get; }

    /// <summary>Gets the control plane's polling interval. Its other timers are multiples of this interval.</summary>
    public TimeSpan Interval { get; }

    /// <summary>Gets the failure zone of the node, or null if none is configured.</summary>
    public string? Zone { get; }
}
