namespace Firecloud.Transport.Congestion;

/// <summary>Estimates the recent packet loss rate as an exponentially weighted moving average over about 128 packets.</summary>
internal sealed class LossRate
{
    private const int Window = 128;
    private const int Scale = 1 << 20;

    private int _rate; // A fixed-point fraction in which Scale represents 100 %.

    /// <summary>Gets the loss rate in percent, from 0 to 100.</summary>
    public double Percent => 100.0 * _rate / Scale;

    public void OnAcked() => _rate -= _rate / Window;

    public void OnLost() => _rate += (Scale - _rate) / Window;

    /// <summary>Corrects the loss rate for packets that were declared lost but were acknowledged later.</summary>
    public void OnSpuriousLoss(int packets) => _rate = Math.Max(0, _rate - (packets * (Scale / Window)));
}
