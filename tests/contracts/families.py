"""One tiny network of each family of encoders."""

FAMILIES = {
    "ours": "resnet-s",
    "resnet": "timm/test_resnet(act_layer='silu')",
    "efficientnet": "timm/test_efficientnet",
    "convnext": "timm/test_convnext(depths=[1, 1, 1, 1],ls_init_value=0.5)",
    "vit": "timm/test_vit(depth=2)",
    "swin": "timm/swin_tiny_patch4_window7_224(depths=[2, 1],embed_dim=8,num_heads=[1, 2],window_size=4)",
}
RELATIVES = ["timm/mobilenetv3_small_050", "timm/regnetx_002", "timm/test_byobnet", "timm/rexnet_100"]
"""More networks with layers of timm in place of plain batch normalisation. The last has dropout."""
